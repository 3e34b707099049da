"""Opens sealed packets (section 22)."""

from dataclasses import dataclass

from . import gcm_siv
from .hashes import keyed, short_name
from .packet import Names, Packet, sections
from .reader import Ids, Reader, check


@dataclass
class Receiver:
    """One life of the member that a packet is made for."""

    member: bytes
    generation: int


def mark(key: bytes) -> int:
    """Returns the first byte of a key's id."""
    return gcm_siv.seal(key, bytes(12), b"gossip/1 key id", b"")[0] or 1


def decode(
    label: bytes, packet: bytes, key: bytes, to: Receiver, transport: str, lane: int = 0, names: Names | None = None
) -> Packet:
    """Opens a packet and reads it. `label` is the key of the cluster's hashes. The upper half of its number must be 0."""
    check(len(packet) >= 26 and packet[0] >> 4 == 1 and bool(packet[0] & 2), "no sealed packet")
    check(packet[1] == mark(key), "sealed by another key")
    addressed = bool(packet[0] & 8)
    short = short_name(label, to.member, to.generation) if addressed else 0
    nonce = packet[6:10] + short.to_bytes(4, "big") + packet[2:6]
    receiver = to.member + to.generation.to_bytes(8, "big") if addressed else bytes(24)
    data = keyed(label, "B", b"sealed").to_bytes(8, "big") + bytes([packet[0], lane]) + bytes(4) + receiver
    opened = gcm_siv.unseal(key, nonce, data, packet[10:])
    check(opened is not None, "the key does not open it")
    r = Reader(opened or b"", Ids(None, b""))
    sender: tuple[bytes, int] | int = int.from_bytes(packet[6:10], "big")
    if packet[0] & 1:
        r.varint()
        member, generation = r.take(16), r.varint()
        check(short_name(label, member, generation) == sender, "another sender than its short name says")
        sender = (member, generation)
    lines = sections(r.rest(), sender[0] if isinstance(sender, tuple) else None, transport, names)
    return Packet(sender, bool(packet[0] & 4), lines)
