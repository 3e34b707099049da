"""AES-256-GCM-SIV (RFC 8452), for reading packets only: slow, and its time tells of the key."""

import hmac
from itertools import chain


def _double(byte: int) -> int:
    return byte << 1 ^ (0x11B if byte & 0x80 else 0)


def _sbox() -> bytes:
    """The substitution of AES: the inverse in GF(2^8), then an affine map."""
    box, p, q = bytearray(256), 1, 1
    while True:
        p = p ^ _double(p)
        for shift in (1, 2, 4):
            q ^= q << shift & 0xFF
        q ^= 0x09 if q & 0x80 else 0
        box[p] = 0x63 ^ q ^ (q << 1 | q >> 7) & 0xFF ^ (q << 2 | q >> 6) & 0xFF ^ (q << 3 | q >> 5) & 0xFF
        box[p] ^= (q << 4 | q >> 4) & 0xFF
        if p == 1:
            box[0] = 0x63
            return bytes(box)


SBOX = _sbox()


class Aes256:
    """The block cipher, encrypting only."""

    def __init__(self, key: bytes) -> None:
        words = [list(key[at : at + 4]) for at in range(0, 32, 4)]
        factor = 1
        for at in range(8, 60):
            word = words[-1]
            if at % 8 == 0:
                word = [SBOX[byte] for byte in word[1:] + word[:1]]
                word[0] ^= factor
                factor = _double(factor)
            elif at % 8 == 4:
                word = [SBOX[byte] for byte in word]
            words.append([a ^ b for a, b in zip(words[at - 8], word, strict=True)])
        self.keys = [list(chain(*words[at : at + 4])) for at in range(0, 60, 4)]

    def encrypt(self, block: bytes) -> bytes:
        """Encrypts 16 bytes."""
        state = [a ^ b for a, b in zip(block, self.keys[0], strict=True)]
        for number, key in enumerate(self.keys[1:], 1):
            state = [SBOX[state[(at + 4 * (at % 4)) % 16]] for at in range(16)]
            if number < 14:
                state = list(chain(*(self._mix(state[at : at + 4]) for at in range(0, 16, 4))))
            state = [a ^ b for a, b in zip(state, key, strict=True)]
        return bytes(state)

    @staticmethod
    def _mix(column: list[int]) -> list[int]:
        total = column[0] ^ column[1] ^ column[2] ^ column[3]
        return [column[at] ^ total ^ _double(column[at] ^ column[(at + 1) % 4]) for at in range(4)]


def _times(a: int, b: int) -> int:
    """Multiplies in the field of POLYVAL, and by x^-128."""
    product = 0
    for bit in range(128):
        if b >> bit & 1:
            product ^= a << bit
    for _ in range(128):
        if product & 1:
            product ^= 1 | 1 << 121 | 1 << 126 | 1 << 127 | 1 << 128
        product >>= 1
    return product


def _padded(data: bytes) -> bytes:
    return data + bytes(-len(data) % 16)


def _tag(auth: bytes, cipher: Aes256, nonce: bytes, data: bytes, text: bytes) -> bytes:
    lengths = (8 * len(data)).to_bytes(8, "little") + (8 * len(text)).to_bytes(8, "little")
    blocks, key, total = _padded(data) + _padded(text) + lengths, int.from_bytes(auth, "little"), 0
    for at in range(0, len(blocks), 16):
        total = _times(total ^ int.from_bytes(blocks[at : at + 16], "little"), key)
    mixed = bytearray(total.to_bytes(16, "little"))
    for at, byte in enumerate(nonce):
        mixed[at] ^= byte
    mixed[15] &= 0x7F
    return cipher.encrypt(bytes(mixed))


def _keys(key: bytes, nonce: bytes) -> tuple[bytes, Aes256]:
    """Derives the keys for one nonce."""
    cipher = Aes256(key)
    halves = [cipher.encrypt(number.to_bytes(4, "little") + nonce)[:8] for number in range(6)]
    return b"".join(halves[:2]), Aes256(b"".join(halves[2:]))


def _stream(cipher: Aes256, tag: bytes, text: bytes) -> bytes:
    """Encrypts or decrypts by a counter that begins with the tag."""
    first, rest, result = int.from_bytes(tag[:4], "little"), tag[4:15] + bytes([tag[15] | 0x80]), b""
    for number, at in enumerate(range(0, len(text), 16)):
        block = cipher.encrypt(((first + number) % (1 << 32)).to_bytes(4, "little") + rest)
        result += bytes(a ^ b for a, b in zip(text[at : at + 16], block, strict=False))
    return result


def seal(key: bytes, nonce: bytes, data: bytes, text: bytes) -> bytes:
    """Returns the sealed text and its tag."""
    auth, cipher = _keys(key, nonce)
    tag = _tag(auth, cipher, nonce, data, text)
    return _stream(cipher, tag, text) + tag


def unseal(key: bytes, nonce: bytes, data: bytes, sealed: bytes) -> bytes | None:
    """Returns the text, or nothing if it was not sealed like this."""
    auth, cipher = _keys(key, nonce)
    text = _stream(cipher, sealed[-16:], sealed[:-16])
    return text if hmac.compare_digest(_tag(auth, cipher, nonce, data, text), sealed[-16:]) else None
