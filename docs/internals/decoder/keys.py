"""Sections of the key-value map (section 10)."""

from collections.abc import Iterator

from .reader import Reader, check, text

OWN, EXPIRES, DELETED, GONE, FULL = 1, 2, 4, 8, 12
SKIPS, KEY_LENGTH, STAMP, VALUE_LENGTH = 16, 32, 64, 128


def shown(writer: str, counter: int, flags: int, expires: int, key: bytes, state: str) -> str:
    """Returns an entry in words."""
    own = " own" if flags & OWN else ""
    left = f" expires={expires}" if flags & EXPIRES else ""
    return f"entry {writer} counter={counter}{own}{left} key={text(key)} {state}"


def state_of(r: Reader, flags: int) -> str:
    """Reads the state of a key that is no plain register."""
    match flags & FULL:
        case 4:
            return "deleted"
        case 8:
            return "gone"
        case _:
            return f"full=0x{r.blob().hex()}"


def entry(r: Reader) -> str:
    """Reads an entry that stands by itself."""
    writer, counter, flags = r.identity("life"), r.varint(1), r.below(16)
    expires = r.varint() if flags & EXPIRES else 0
    key = r.blob(255)
    if flags & FULL:
        return shown(writer, counter, flags, expires, key, state_of(r, flags))
    stamp = r.number(8)
    return shown(writer, counter, flags, expires, key, f"stamp={stamp:016x} value={text(r.blob())}")


class Delta:
    """Reads entries that have only their difference from the one before."""

    def __init__(self, writer: str, after: int, through: int) -> None:
        self.writer, self.counter, self.through = writer, after, through
        self.stamp = self.key_length = self.value_length = 0

    def entry(self, r: Reader) -> str:
        """Reads the next entry."""
        flags = r.number(1)
        self.counter += 1 + (r.varint() + 1 if flags & SKIPS else 0)
        check(self.counter <= self.through, "an entry beyond its range")
        expires = r.varint() if flags & EXPIRES else 0
        if flags & KEY_LENGTH:
            self.key_length = self.other(r.varint(0, 256), self.key_length)
        key = r.take(self.key_length)
        if flags & FULL:
            check(not flags & (STAMP | VALUE_LENGTH), "a stamp or a length without a value")
            return shown(self.writer, self.counter, flags, expires, key, state_of(r, flags))
        self.read_stamp(r, flags)
        if flags & VALUE_LENGTH:
            self.value_length = self.other(r.varint(), self.value_length)
        value = text(r.take(self.value_length))
        return shown(self.writer, self.counter, flags, expires, key, f"stamp={self.stamp:016x} value={value}")

    def read_stamp(self, r: Reader, flags: int) -> None:
        """Reads the stamp, which is usually the next one."""
        following = (self.stamp + 1) % (1 << 64)
        if not flags & STAMP:
            self.stamp = following
            return
        packed = r.varint(0, 1 << 49)
        counter = r.varint(1, 1 << 16) if packed & 1 else 0
        self.stamp = ((self.stamp >> 16) + (packed >> 1)) % (1 << 48) << 16 | counter
        check(self.stamp != following, "a stamp that need not be written")

    @staticmethod
    def other(length: int, last: int) -> int:
        """Checks a length that is written only if it differs."""
        check(length != last, "a length that need not be written")
        return length


def seen(r: Reader) -> str:
    """Reads how much of a writer was seen."""
    writer, through = r.identity("life"), r.varint()
    beyond = Reader(r.blob(), r.ids)
    runs, end = ([f"1-{through}"] if through else []), through
    while beyond.at < len(beyond.data):
        first = end + beyond.varint() + 2
        end = first + beyond.varint()
        check(end < 1 << 64, "a run above 64 bits")
        runs.append(f"{first}-{end}")
    return f"{writer} runs={','.join(runs) or 'none'}"


def context(r: Reader) -> Iterator[str]:
    """Reads a page of a causal context."""
    flags, whole, held = r.below(8), r.number(8), r.number(8)
    marks = (" cut" if flags & 2 else "") + (" reply" if flags & 4 else "")
    after = ""
    if flags & 1:
        after = f" after={r.ids.names(r.take(16))} life={r.varint()}"
    check(r.at < len(r.data) or not flags & 2, "a cut page without a writer")
    yield f"kv_context seen={whole:016x} held={held:016x}{marks}{after}"
    yield from r.items(lambda r: f"seen {seen(r)}")


def delta(r: Reader) -> Iterator[str]:
    """Reads the entries of a writer in a range."""
    more, writer, after, through = r.below(2), r.identity("life"), r.number(8), r.number(8)
    check(after < through, "an empty range")
    yield f"kv_delta{' more' if more else ''} {writer} after={after} through={through}"
    yield from r.items(Delta(writer, after, through).entry)


def part(r: Reader) -> str:
    """Reads a part of a key that fits no packet."""
    writer, counter, expires = r.identity("life"), r.varint(1), r.varint()
    total, checksum, number = r.varint(), r.number(8), r.varint()
    left = f" expires={expires - 1}" if expires else ""
    return (
        f"kv_part {writer} counter={counter}{left} total={total} sum={checksum:016x} number={number}"
        f" bytes=0x{r.rest().hex()}"
    )


def read(tag: int, r: Reader) -> Iterator[str]:
    """Reads the body of a section."""
    match tag:
        case 32:
            yield "kv_entries"
            yield from r.items(entry)
        case 33:
            yield f"kv_summary {r.number(8):016x}"
        case 34:
            yield from context(r)
        case 35:
            yield from delta(r)
        case 36:
            yield f"kv_receipt {seen(r)}" if r.below(2) else f"kv_receipt? {r.identity('life')}"
        case 50 | 51 | 52:
            yield f"{('kv_question', 'kv_answer', 'kv_wants')[tag - 50]} 0x{r.rest().hex()}"
        case 53:
            yield "kv_states?" if r.below(2) else "kv_states"
            yield from r.items(entry)
        case 54:
            yield part(r)
        case 55:
            writer, counter, first, mask = r.identity("life"), r.varint(1), r.varint(), r.number(4)
            yield f"kv_fetch {writer} counter={counter} first={first} mask={mask:08x}"
