"""Reads golden packets: files with the bytes of a packet and its meaning, or that it is an error."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from . import hashes, packet, sealed
from .reader import Malformed


@dataclass
class Golden:
    """One golden packet."""

    name: str
    cluster: str = ""
    transport: str = "u64"
    ids: dict[str, bytes] = field(default_factory=dict)
    # The key that opens a sealed packet, and its receiver.
    key: bytes = b""
    receiver: sealed.Receiver | None = None
    data: bytes = b""
    meaning: list[str] = field(default_factory=list)

    @staticmethod
    def read(name: str, text: str) -> Golden:
        """Reads `key value` lines, and the indented lines of `bytes` and `meaning`."""
        golden, part = Golden(name), ""
        for line in text.splitlines():
            if line.startswith("  "):
                if part == "bytes":
                    golden.data += bytes.fromhex(line.split("#")[0])
                else:
                    golden.meaning.append(line[2:])
                continue
            part, _, value = line.partition(" ")
            value = value.strip()
            if part == "cluster":
                golden.cluster = value
            elif part == "address":
                golden.transport = value
            elif part == "id":
                member, digits = value.split(" ")
                golden.ids[member] = bytes.fromhex(digits)
            elif part == "key":
                golden.key = bytes.fromhex(value)
            elif part == "receiver":
                member, generation = value.split(" ")
                golden.receiver = sealed.Receiver(golden.ids[member], int(generation))
        return golden

    def check(self) -> str | None:
        """Returns the difference between the file and what the bytes say here."""
        found = self.decode()
        if found == self.meaning:
            return None
        return (
            f"{self.name}: expected\n  " + "\n  ".join(self.meaning or ["an error"]) + "\ngot\n  " + "\n  ".join(found)
        )

    def decode(self) -> list[str]:
        """Returns the meaning of the bytes, or nothing for a packet that is not valid."""
        key = hashes.key_of(self.cluster)
        names = {member: name for name, member in self.ids.items()}
        # A short name stands for the sender that the file names first, if it names one.
        first = (self.meaning or ["short sender"])[0].replace("=", " ").split(" ")
        sender, generation = (first[1], int(first[3])) if len(first) == 4 else ("sender", 0)

        def name(member: bytes | None) -> str:
            return names.get(member, member.hex()) if member else sender

        try:
            if self.receiver:
                read = sealed.decode(key, self.data, self.key, self.receiver, self.transport, names=name)
            else:
                read = packet.decode(key, self.data, self.transport, name)
        except Malformed:
            return []
        if isinstance(read.sender, int):
            known = read.sender == hashes.short_name(key, self.ids.get(sender, b""), generation)
            head = f"short {sender} generation={generation}" if known else f"short {read.sender:08x}"
        else:
            head = f"full {name(read.sender[0])} generation={read.sender[1]}"
        return [head, *(["takes_frames"] if read.takes_frames else []), *read.lines]


def read_all(folder: Path) -> list[Golden]:
    """Reads all golden packets of a folder."""
    files = sorted(file for file in folder.glob("*.txt") if file.name != "hashes.txt")
    return [Golden.read(file.stem, file.read_text()) for file in files]
