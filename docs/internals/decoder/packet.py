"""Reads whole packets (sections 1 to 7)."""

from collections.abc import Callable
from dataclasses import dataclass

from . import apart, broadcast, keys, membership
from .hashes import keyed
from .reader import Ids, Malformed, Reader, check

MEMBERSHIP = {*range(1, 16), 48, 49, 64, 65, 66}
BROADCAST = {*range(16, 32), 40, 41, 42, 43, 96, 97}
KEYS = {32, 33, 34, 35, 36, *range(50, 56)}
QUESTIONS = {*range(1, 9), 18, 19, 29, 30, 31, 50, 52, 55, 57, 58, 80, 81, 82, 96}
IDS = 127

Names = Callable[[bytes | None], str]


@dataclass
class Packet:
    """The content of a packet."""

    # Id and generation, or the short name.
    sender: tuple[bytes, int] | int
    takes_frames: bool
    lines: list[str]


def checksum(key: bytes, packet: bytes) -> int:
    """Returns the checksum that a packet must have."""
    return keyed(key, "P", packet[:1], packet[5:]) & 0xFFFFFFFF


def split(r: Reader) -> list[tuple[int, bytes]]:
    """Splits the sections, as tags and bodies."""
    found = []
    while r.at < len(r.data):
        tag = r.number(1)
        found.append((tag, r.blob()))
    return found


def sections(data: bytes, sender: bytes | None, transport: str, names: Names | None) -> list[str]:
    """Reads all that follows the header."""
    found = split(Reader(data, Ids(None, b"")))
    listed = b""
    if any(tag == IDS for tag, _ in found):
        last, listed = found.pop()
        check(last == IDS and listed != b"" and all(tag != IDS for tag, _ in found), "ids that are not last")
    ids = Ids(sender, listed)
    if names:
        ids.names = names
    check(sum(tag in QUESTIONS for tag, _ in found) <= 1, "more than one question or answer")
    lines: list[str] = []
    for tag, body in found:
        r = Reader(body, ids)
        if tag in MEMBERSHIP:
            lines += membership.read(tag, r, transport)
        elif tag in BROADCAST:
            lines += broadcast.read(tag, r)
        elif tag in KEYS:
            lines += keys.read(tag, r)
        elif tag in apart.TAGS:
            lines += apart.read(tag, r, transport)
        else:
            lines.append(f"unknown tag={tag} body=0x{r.rest().hex()}")
        check(r.at == len(body), "bytes are left over")
    known = all(tag in MEMBERSHIP | BROADCAST | KEYS for tag, _ in found)
    check(not known or ids.highest == len(ids.listed), "a listed id without a reference")
    return lines


def decode(key: bytes, packet: bytes, transport: str, names: Names | None = None) -> Packet:
    """Reads a packet that is not sealed."""
    check(len(packet) >= 5, "too short")
    if packet[0] >> 4 != 1:
        raise Malformed(f"version {packet[0] >> 4}")
    check(int.from_bytes(packet[1:5], "big") == checksum(key, packet), "the checksum is wrong")
    check(not packet[0] & 10, "a sealed packet, or a reserved flag")
    r = Reader(packet[5:], Ids(None, b""))
    sender = (r.take(16), r.varint()) if packet[0] & 1 else r.number(4)
    member = sender[0] if isinstance(sender, tuple) else None
    lines = sections(r.rest(), member, transport, names)
    return Packet(sender, bool(packet[0] & 4), lines)
