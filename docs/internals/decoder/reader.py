"""Reads the primitives of the wire format (sections 2 and 6)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from ipaddress import IPv4Address, IPv6Address


class Malformed(Exception):
    """The packet is not valid."""


def check(valid: bool, what: str) -> None:
    """Raises an error that names the field."""
    if not valid:
        raise Malformed(what)


class Ids:
    """The ids of a packet: reference 0 is the sender, n the n-th one of the list."""

    def __init__(self, sender: bytes | None, listed: bytes) -> None:
        check(len(listed) % 16 == 0, "the list of ids is not whole")
        self.listed = [listed[at : at + 16] for at in range(0, len(listed), 16)]
        check(len(set(self.listed)) == len(self.listed), "an id is listed twice")
        check(sender not in self.listed, "the sender is listed")
        self.sender = sender
        self.highest = 0
        self.names: Callable[[bytes | None], str] = lambda member: member.hex() if member else "sender"

    def name(self, reference: int) -> str:
        """Returns the member behind a reference, which must not skip an id."""
        check(reference <= min(self.highest + 1, len(self.listed)), "a reference out of order, or without an id")
        self.highest = max(self.highest, reference)
        return self.names(self.listed[reference - 1] if reference else self.sender)


class Reader:
    """A cursor over the body of a section."""

    def __init__(self, data: bytes, ids: Ids) -> None:
        self.data = data
        self.at = 0
        self.ids = ids

    def take(self, length: int) -> bytes:
        """Reads this number of bytes."""
        check(length <= len(self.data) - self.at, "it ends inside a field")
        self.at += length
        return self.data[self.at - length : self.at]

    def rest(self) -> bytes:
        """Reads up to the end."""
        return self.take(len(self.data) - self.at)

    def number(self, length: int) -> int:
        """Reads an unsigned integer of fixed length."""
        return int.from_bytes(self.take(length), "big")

    def below(self, bound: int) -> int:
        """Reads a byte that has a limit."""
        number = self.number(1)
        check(number < bound, "a byte is too high")
        return number

    def varint(self, first: int = 0, end: int = 1 << 64) -> int:
        """Reads a varint from `first` on and below `end`."""
        number, shift = 0, 0
        while True:
            byte = self.number(1)
            number |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
            check(shift < 70, "a varint is too long")
        check(shift == 0 or byte > 0, "a varint has not its shortest form")
        check(first <= number < end, "a number is out of range")
        return number

    def blob(self, longest: int = 1 << 32, shortest: int = 0) -> bytes:
        """Reads a length and that many bytes."""
        return self.take(self.varint(shortest, longest + 1))

    def member(self) -> str:
        """Reads a reference to a member."""
        return self.ids.name(self.varint())

    def identity(self, word: str = "generation") -> str:
        """Reads a reference and a generation, or a life."""
        return f"{self.member()} {word}={self.varint()}"

    def items(self, read: Callable[[Reader], str]) -> Iterator[str]:
        """Reads items up to the end of the body."""
        while self.at < len(self.data):
            yield "  " + read(self)

    def address(self, transport: str) -> str:
        """Reads a transport address: `u64`, `ip` or `key`."""
        data = self.take(self.number(1))
        if transport == "ip" and len(data) in (6, 18):
            port = int.from_bytes(data[-2:], "big")
            if len(data) == 6:
                return f"{IPv4Address(data[:4])}:{port}"
            address = IPv6Address(data[:16])
            check(address.ipv4_mapped is None, "an IPv4 address is written as IPv6")
            return f"[{address}]:{port}"
        check(len(data) == {"u64": 8, "key": 32}.get(transport), "no address of this transport")
        return str(int.from_bytes(data, "big")) if transport == "u64" else data.hex()


def text(data: bytes) -> str:
    """Printable text in quotes, anything else in hexadecimal."""
    if data and all(32 <= byte < 127 and byte not in b'"\\' for byte in data):
        return f'"{data.decode()}"'
    return "0x" + data.hex()
