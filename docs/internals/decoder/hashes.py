"""Hashes of the wire format (sections 2, 3 and 9)."""

MASK = (1 << 64) - 1


def _rotate(word: int, by: int) -> int:
    return (word << by | word >> (64 - by)) & MASK


def _rounds(v: list[int], number: int) -> None:
    for _ in range(number):
        v[0] = (v[0] + v[1]) & MASK
        v[2] = (v[2] + v[3]) & MASK
        v[1] = _rotate(v[1], 13) ^ v[0]
        v[3] = _rotate(v[3], 16) ^ v[2]
        v[0] = _rotate(v[0], 32)
        v[2] = (v[2] + v[1]) & MASK
        v[0] = (v[0] + v[3]) & MASK
        v[1] = _rotate(v[1], 17) ^ v[2]
        v[3] = _rotate(v[3], 21) ^ v[0]
        v[2] = _rotate(v[2], 32)


def siphash(key: bytes, data: bytes, rounds: tuple[int, int] = (1, 3), length: int = 8) -> bytes:
    """SipHash with 8 or 16 bytes of output, little-endian as in the reference code."""
    k0, k1 = int.from_bytes(key[:8], "little"), int.from_bytes(key[8:], "little")
    v = [k0 ^ 0x736F6D6570736575, k1 ^ 0x646F72616E646F6D, k0 ^ 0x6C7967656E657261, k1 ^ 0x7465646279746573]
    if length == 16:
        v[1] ^= 0xEE
    last = len(data) % 8
    blocks = data[: len(data) - last], data[len(data) - last :] + bytes(7 - last) + bytes([len(data) & 0xFF])
    for at in range(0, len(data) - last + 8, 8):
        word = int.from_bytes((blocks[0] + blocks[1])[at : at + 8], "little")
        v[3] ^= word
        _rounds(v, rounds[0])
        v[0] ^= word
    v[2] ^= 0xEE if length == 16 else 0xFF
    _rounds(v, rounds[1])
    low = v[0] ^ v[1] ^ v[2] ^ v[3]
    if length == 8:
        return low.to_bytes(8, "little")
    v[1] ^= 0xDD
    _rounds(v, rounds[1])
    return low.to_bytes(8, "little") + (v[0] ^ v[1] ^ v[2] ^ v[3]).to_bytes(8, "little")


def id_of(name: str) -> bytes:
    """Returns the id of a member that is made from its name."""
    return siphash(bytes(16), name.encode(), (2, 4), 16)


def key_of(label: str) -> bytes:
    """Returns the key of all hashes in a cluster."""
    return siphash(bytes(16), b"gossip/1 " + label.encode(), (2, 4), 16)


def keyed(key: bytes, letter: str, *fields: bytes | int) -> int:
    """Returns the hash of a letter and its fields. Integers are u64."""
    data = b"".join(field if isinstance(field, bytes) else field.to_bytes(8, "big") for field in fields)
    return int.from_bytes(siphash(key, letter.encode() + data), "little")


def short_name(key: bytes, member: bytes, generation: int) -> int:
    """Returns the short name of an identity."""
    return keyed(key, "S", member, generation) & 0xFFFFFFFF


def short_id(name: int, sequence: int) -> int:
    """Returns the short id of a message."""
    x = name << 32 ^ sequence
    for factor in (0xFF51AFD7ED558CCD, 0xC4CEB9FE1A85EC53):
        x = (x ^ x >> 33) * factor & MASK
    return (x ^ x >> 33) & 0xFFFFFFFF
