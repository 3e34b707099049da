"""Sections of broadcast (section 9)."""

from collections.abc import Iterator

from .reader import Reader, check, text

CLASSES = ("Urgent", "Normal", "Bulk")
LINKS = ("Probe", "Check", "Echo", "Request", "Plea", "Accept", "Refuse", "Release", "Drop")
SHORT_IDS = {
    22: "push_ack",
    23: "prune",
    24: "ihave",
    25: "graft",
    26: "ask",
    27: "graft_named",
    30: "message_recent",
    40: "body_want",
}
MAX_PARTS = 1 << 20


def message(r: Reader, origin: str) -> str:
    """Reads a message after its origin."""
    sequence, flags = r.varint(1), r.number(1)
    check(flags & 3 < 3, "no such class")
    age = r.number(2) if flags & 128 else 0
    check(age > 0 or not flags & 128, "an age of 0")
    head = f"message {origin} sequence={sequence} class={CLASSES[flags & 3]} age={age}"
    if flags & 16:
        check(not flags & (4 | 32 | 64), "a withdrawn message with content")
        if flags & 8:
            return f"{head} left_out topic={r.number(4):08x}"
        return f"{head} withdrawn back={r.varint(0, sequence)}"
    if flags & 64:
        head += f" expires={r.varint(1, 1 << 32)}"
    if flags & 32:
        head += f" key={text(r.blob(64, 1))}"
    if flags & 4:
        head += f" after={r.varint(0, sequence)}"
        after = r.blob(32)
        check(len(after) % 4 == 0, "a short id is cut")
        head += "".join(f",{after[at : at + 4].hex()}" for at in range(0, len(after), 4))
    parts = " in_parts" if flags & 8 else ""
    hops, topic, payload = r.varint(0, 1 << 32), text(r.blob(255)), text(r.blob())
    return f"{head}{parts} hops={hops} topic={topic} payload={payload}"


def held(r: Reader) -> str:
    """Reads a range of messages that the sender holds."""
    origin, first = r.identity(), r.varint(1)
    last = first + r.varint(0, (1 << 64) - first)
    return f"holds {origin} first={first} last={last}"


def wanted(r: Reader) -> str:
    """Reads a request for messages of one origin."""
    origin, first, bits = r.identity(), r.varint(1), r.number(8)
    others = [first + 1 + bit for bit in range(64) if bits >> bit & 1]
    check(max(others, default=0) < 1 << 64, "a number above 64 bits")
    return f"wants {origin} sequences={','.join(map(str, [first, *others]))}"


def run(r: Reader) -> str:
    """Reads a run of parts."""
    return f"run gap={r.varint(0, 1 << 32)} more={r.varint(0, 1 << 32)}"


def advert(r: Reader) -> str:
    """Reads a way to the root."""
    flags, root, number, distance = r.below(16), r.number(4), r.number(2), r.varint(0, 1 << 32)
    check(distance == 0 or not flags & 8, "a distance without a path")
    words = (" to_parent", " to_child", " hurry")
    marks = "".join(word for bit, word in enumerate(words) if flags >> bit & 1)
    return f"tree_advert{marks} root={root:08x} round={number} distance={'none' if flags & 8 else distance}"


def receipt(r: Reader) -> Iterator[str]:
    """Reads a question for messages, or its answer."""
    answer, token = r.below(2), r.number(2)
    if answer:
        bits = r.rest()
        check(1 <= len(bits) <= 8, "too many or too few bits")
        yield f"message_receipt token={token:04x} bits=0x{bits.hex()}"
    else:
        check(4 <= len(r.data) - r.at <= 256, "too many or too few messages")
        yield f"message_receipt? token={token:04x}"
        yield from r.items(lambda r: f"message {r.number(4):08x}")


def interests(r: Reader) -> Iterator[str]:
    """Reads the topics that are wanted."""
    flags = r.below(4)
    head = "interests" + (" of_answer" if flags & 2 else "")
    if not flags & 1:
        yield head + " all"
        return
    topics = [r.number(4) for _ in range((len(r.data) - r.at + 3) // 4)]
    check(len(topics) <= 64 and topics == sorted(set(topics)), "too many topics, or out of order")
    yield head
    yield from (f"  topic {topic:08x}" for topic in topics)


def have(r: Reader) -> Iterator[str]:
    """Reads the parts that the sender has."""
    name, form = r.number(4), r.below(2)
    if form == 0:
        yield f"body_have {name:08x}"
        yield from r.items(run)
        return
    first = r.varint(0, MAX_PARTS)
    check(first % 8 == 0, "bits that begin inside a byte")
    yield f"body_have {name:08x} first={first} bits=0x{r.rest().hex()}"


def read(tag: int, r: Reader) -> Iterator[str]:
    """Reads the body of a section."""
    match tag:
        case 16:
            yield "messages"
            yield from r.items(lambda r: message(r, r.identity()))
        case 17 | 29:
            yield "message_digest" if tag == 17 else "message_compare"
            yield from r.items(held)
        case 18:
            yield "message_pull"
            yield from r.items(wanted)
        case 19:
            kind, token = LINKS[r.below(9)], r.number(2)
            yield f"link {kind} token={token:04x}"
        case 20:
            yield advert(r)
        case 21:
            yield "push"
            yield from r.items(lambda r: message(r, f"{r.number(4):08x}"))
        case 28:
            yield f"message_fingerprint {r.number(4):08x}"
        case 31:
            yield from receipt(r)
        case 41:
            yield from have(r)
        case 42:
            yield f"body_get {r.number(4):08x}"
            yield from r.items(run)
        case 43:
            name, number, sent = r.number(4), r.varint(0, MAX_PARTS), r.number(2)
            yield f"body_part {name:08x} number={number} sent={sent} bytes={text(r.rest())}"
        case 96:
            yield "rumours"
            yield from r.items(lambda r: f"rumour {r.number(4):08x} counter={r.number(1)} age={r.number(1)}")
        case 97:
            yield from interests(r)
        case _:
            yield SHORT_IDS[tag]
            yield from r.items(lambda r: f"message {r.number(4):08x}")
