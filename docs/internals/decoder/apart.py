"""Sections that a member of the first release skips (the end of sections 8 and 10, 18, 22, 23).

One that cannot be read does not spoil its packet.
"""

from collections.abc import Iterator
from math import inf

from .reader import Malformed, Reader, check, text

TAGS = {44, 45, 46, 47, *range(56, 63), *range(67, 74), *range(80, 84), *range(98, 104)}
STATUSES = ["confirms", "supplies", "question", "confirmed", "doubtful"]
FATES = ["gone", "held", "dropped", "unknown"]


def bits(r: Reader, highest: float) -> str:
    """Reads a number (IEEE 754), and returns its bits."""
    data = r.take(8)
    check(abs(float_of(data)) <= highest, "a number is too high")
    return data.hex()


def float_of(data: bytes) -> float:
    """Returns a number of 4 or 8 bytes. What is no number counts as infinite."""
    exponent, fraction = (8, 23) if len(data) == 4 else (11, 52)
    number = int.from_bytes(data, "big")
    power, part = number >> fraction & (1 << exponent) - 1, number & (1 << fraction) - 1
    if power == (1 << exponent) - 1:
        return inf
    bias = (1 << exponent - 1) - 1
    value = (part | (1 << fraction if power else 0)) * 2.0**-fraction
    return value * 2.0 ** (max(power, 1) - bias) * (-1 if number >> exponent + fraction else 1)


def average(r: Reader) -> Iterator[str]:
    """Reads the fields that AVERAGE_ASK and AVERAGE_ANSWER share."""
    period, name = r.varint(), r.blob(128)
    name.decode()
    yield f"period={period} name={text(name)} version={r.varint(0, 1 << 32)}"
    new, since, count = r.below(2), r.varint(), r.below(11)
    top = [f"{bits(r, 1e150)}:{r.ids.names(r.take(16))}" for _ in range(count)]
    lowest = bits(r, 1e150) if top else "none"
    hashes = [r.take(4).hex() for _ in range(r.below(65))]
    check(hashes == sorted(set(hashes)), "hashes out of order")
    word = " new" if new else ""
    yield f"  extremes{word} since={since} lowest={lowest} top={','.join(top)} hashes={','.join(hashes)}"
    totals = bits(r, 4), bits(r, 4e150), bits(r, 4e300)
    merges, buckets, last = r.below(16), [], -(1 << 15) - 1
    for _ in range(r.below(97)):
        bucket, share = int.from_bytes(r.take(2), "big", signed=True), r.take(4)
        check(bucket > last and abs(float_of(share)) <= 4, "a bucket out of order, or with too many")
        last = bucket
        buckets.append(f"{bucket}:{share.hex()}")
    yield "  sums count={} sum={} squares={} merges={} buckets={}".format(*totals, merges, ",".join(buckets))


def signatures(data: bytes) -> Iterator[str]:
    """Reads signatures from their end: one line for each record or profile of the packet."""
    while data:
        count, data = data[-1], data[:-1]
        line = "  of"
        for kind, present in ("subject", count % 4 > 0), ("verdict", count % 4 > 1), ("pass", count & 4 > 0):
            if present:
                check(len(data) >= 96, "a signature is cut off")
                line += f" {kind}=0x{data[-96:].hex()}"
                data = data[:-96]
        yield line


def carried(r: Reader) -> str:
    """Reads the fields that RELAY and RELAYED share."""
    other, flags = r.number(4), r.number(1)
    line = f"other={other:08x} {'frame' if flags & 1 else 'datagram'}"
    if flags & 2:
        number, total, offset = r.number(2), r.varint(), r.varint()
        check(offset + len(r.data) - r.at <= total, "a piece beyond the end of its packet")
        line += f" number={number} total={total} offset={offset}"
    data = r.rest()
    check(data != b"", "no bytes")
    return f"{line} bytes=0x{data.hex()}"


def parts(r: Reader) -> int:
    """Reads the number of a part, or a count of parts."""
    return r.varint(0, (1 << 20) + 1)


def flow_report(r: Reader) -> str:
    """Reads FLOW_REPORT."""
    token, received, unread, dropped = (r.varint() for _ in range(4))
    bitmap = int.from_bytes(r.blob(128), "little")
    r.rest()
    wanted = [min(received + 1 + bit, 2**64 - 1) for bit in range(bitmap.bit_length()) if bitmap >> bit & 1]
    return f"flow_report token={token} received={received} unread={unread} dropped={dropped} wanted={wanted}"


def full_origin(r: Reader) -> str:
    """Reads a full id and a generation."""
    return f"0x{r.take(16).hex()} generation={r.varint()}"


def held_range(r: Reader) -> str:
    """Reads an item of MESSAGE_PAGE."""
    origin = full_origin(r)
    first = r.varint(1)
    last = first + r.varint()
    check(last < 1 << 64, "the last number is too large")
    return f"held {origin} first={first} last={last}"


def origin_head(r: Reader) -> str:
    """Reads an item of HEADS."""
    origin = full_origin(r)
    first = r.varint(1)
    last = r.varint(first)
    return f"head {origin} first={first} last={last} quiet={r.varint(last)} ages={r.varint()},{r.varint()}"


def writer(r: Reader) -> str:
    """Reads a full id and a life."""
    return f"0x{r.take(16).hex()} life={r.varint()}"


def run(r: Reader) -> str:
    """Reads consecutive writes of one writer."""
    name = writer(r)
    first = r.varint(1)
    return f"run {name} first={first} last={first + r.varint(0, (1 << 64) - first)}"


def stretch(r: Reader) -> str:
    """Reads consecutive writes with one fate."""
    further, fate = divmod(r.varint(), 4)
    return f"{FATES[fate]} further={further}"


def key_heads(r: Reader) -> str:
    """Reads a key with its heads."""
    scope = f"owner=0x{r.take(16).hex()}" if r.below(2) else "shared"
    return f"{scope} key={text(r.blob(255))} heads=0x{r.blob().hex()}"


def inquiry(r: Reader) -> Iterator[str]:
    """Reads KV_INQUIRY."""
    match r.below(5):
        case 0:
            yield f"kv_inquiry ask_fates number={r.number(4):08x} fingerprint={r.number(8):016x}"
            yield from r.items(run)
        case 1:
            yield f"kv_inquiry fates number={r.number(4):08x} same={r.below(2)}"
            yield from r.items(stretch)
        case 2:
            yield f"kv_inquiry ask_page after={writer(r) if r.at < len(r.data) else 'none'}"
        case kind:
            yield f"kv_inquiry {'ask_heads' if kind == 3 else 'heads'} number={r.number(4):08x}"
            yield from r.items(key_heads)


def fields(tag: int, r: Reader, transport: str) -> Iterator[str]:
    """Reads the body of a section."""
    match tag:
        case 44:
            yield f"body_status {STATUSES[r.below(5)]}"
            yield from r.items(lambda r: f"message {r.number(4):08x}")
        case 45:
            yield "body_order"
            yield from r.items(lambda r: f"order {r.number(4):08x} first={parts(r)} count={parts(r)}")
        case 46:
            yield f"body_span {r.number(4):08x} first={parts(r)} bytes={text(r.rest())}"
        case 47:
            yield f"direct_held to={r.number(4):08x} sequence={r.varint(1)}"
            r.rest()
        case 56:
            yield f"progress seen={r.varint()}"
            yield from r.items(
                lambda r: f"lagging {r.number(4):08x} at={r.varint()} writes={r.varint()} millis={r.varint()}"
            )
        case 57 | 58:
            head, *rest = average(r)
            yield f"average_{'ask' if tag == 57 else 'answer'} {head}"
            yield from rest
        case 59:
            state = r.rest()
            yield "kv_joining waiting" if state and state[0] & 1 else "kv_joining"
        case 60:
            r.rest()
            yield "kv_doubting"
        case 61:
            yield from inquiry(r)
        case 62:
            r.rest()
            yield "kv_absent"
        case 67:
            yield f"cluster flags={r.number(1)} id=0x{r.take(8).hex()}"
        case 68:
            yield f"seen_at {r.address(transport)}"
        case 69:
            yield f"padding {len(r.rest())}"
        case 70:
            yield f"key {r.number(1):02x}"
        case 71:
            yield f"seen {r.number(8)}"
        case 72:
            yield "signatures"
            yield from signatures(r.rest())
        case 73:
            yield "pair"
        case 80 | 81:
            yield f"{'relay' if tag == 80 else 'relayed'} {carried(r)}"
        case 82:
            flags, token, echo = r.number(1), r.number(4), r.number(4)
            yield f"path flags={flags} token={token:08x} echo={echo:08x} addr={r.address(transport)}"
        case 83:
            yield f"via {r.number(4):08x}"
        case 98:
            yield f"flow_question token={r.varint()} confirmed={r.varint()} released={r.varint()} mark={r.varint()}"
            r.rest()
        case 99:
            yield flow_report(r)
        case 100:
            hashes = r.rest()
            check(len(hashes) in (4, 128), "neither one hash nor 32")
            yield f"head_digest 0x{hashes.hex()}"
        case 101:
            yield "heads"
            yield from r.items(origin_head)
        case 102:
            yield f"message_cursor token={r.number(1)} start={full_origin(r) if r.at < len(r.data) else 'none'}"
        case 103:
            yield f"message_page token={r.number(1)} remaining={r.number(1)}"
            yield from r.items(held_range)


def read(tag: int, r: Reader, transport: str) -> list[str]:
    """Reads a section, or says that it cannot be read."""
    try:
        lines = list(fields(tag, r, transport))
        check(r.at == len(r.data), "bytes are left over")
    except (Malformed, UnicodeDecodeError):
        r.rest()
        return [f"unreadable tag={tag}"]
    return lines
