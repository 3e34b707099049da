"""Sections of membership, and direct messages (sections 8 and 19)."""

from collections.abc import Iterator

from .reader import Reader, check, text

CLAIMS = ("alive", "down", "left")


def record(r: Reader, transport: str) -> str:
    """Reads a record of a member."""
    member, incarnation, claim = r.identity(), r.varint(), CLAIMS[r.below(3)]
    by = f" by={r.member()}" if claim == "down" else ""
    address, profile = r.address(transport), r.varint()
    check(profile <= incarnation, "a profile newer than its record")
    return f"record {member} incarnation={incarnation} {claim}{by} addr={address} profile={profile}"


def probe(r: Reader) -> str:
    """Reads the fields that PING and ACK share."""
    return f"number={r.number(4):08x} fingerprint={r.number(4):08x}"


def read(tag: int, r: Reader, transport: str) -> Iterator[str]:
    """Reads the body of a section."""
    match tag:
        case 1:
            yield f"ping {probe(r)} promise={r.number(2)}"
        case 2:
            yield f"ack {probe(r)}"
        case 3:
            yield f"ping_request number={r.number(4):08x} target={r.member()}"
        case 4:
            yield f"ping_reply number={r.number(4):08x} {('silent', 'answered')[r.below(2)]}"
        case 5:
            cookie, padding = r.number(8), r.take(16)
            check(padding == bytes(16), "the padding is not zero")
            yield f"join cookie={cookie:016x}"
            yield "  " + record(r, transport)
        case 6:
            cookie = r.number(8)
            check(cookie > 0, "an empty cookie")
            yield f"cookie {cookie:016x}"
        case 7:
            yield f"welcome live={r.varint()} generation={r.varint()}"
        case 8:
            yield "who_are_you"
        case 9:
            yield "updates"
            yield from r.items(lambda r: record(r, transport))
        case 10:
            log = r.below(9)
            yield f"table_digest log_buckets={log} hashes=0x{r.take(3 << log).hex()}"
        case 11:
            answer, first, last = r.below(2), r.number(4), r.number(4)
            check(first <= last, "a range that ends before it begins")
            yield f"table_page{' answer' if answer else ''} first={first:08x} last={last:08x}"
            yield from r.items(lambda r: record(r, transport))
        case 12:
            yield "profile_request"
            yield from r.items(lambda r: f"id {r.member()}")
        case 13:
            member, version = r.identity(), r.varint()
            fields = (text(r.blob(longest)) for longest in (512, 256, 32))
            yield "profile {} version={} metadata={} hints={} zone={}".format(member, version, *fields)
        case 14:
            yield f"suspicion {r.identity()} age={r.number(1)} patience={r.number(1)}"
        case 15:
            yield f"veto {r.identity()}"
        case 48:
            to, port, sequence = r.number(4), r.below(8), r.varint(1)
            yield f"direct to={to:08x} port={port} sequence={sequence} payload={text(r.rest())}"
        case 49:
            yield f"direct_ack to={r.number(4):08x}"
            yield from r.items(lambda r: f"answer sequence={r.varint(1)} {('taken', 'full')[r.below(2)]}")
        case 64:
            position = [int.from_bytes(r.take(2), "big", signed=True) for _ in range(3)]
            place = ",".join(map(str, position))
            yield f"coordinate position={place} height={r.number(1)} error={r.number(1)}"
        case 65:
            yield "notices"
            yield from r.items(lambda r: f"notice {r.number(4):08x} incarnation={r.varint()}")
        case 66:
            yield "record_request"
            yield from r.items(lambda r: f"name {r.number(4):08x}")
