"""Bech32 (BIP 173), the encoding of age's keys: a label, ``1``, the data in groups of 5 bits, and a checksum. No I/O."""

from collections.abc import Iterable
from typing import Final

_DIGITS: Final = "qpzry9x8gf2tvdw0s3jn54khce6mua7l"
_GENERATOR: Final = (0x3B6A57B2, 0x26508E6D, 0x1EA119FA, 0x3D4233DD, 0x2A1462B3)
_CHECK_DIGITS: Final = 6


def encode(label: str, data: bytes) -> str:
    """Returns the Bech32 text of the data. ``label`` and the result are in lower case."""
    count = -(-len(data) * 8 // 5)
    groups = _groups(int.from_bytes(data) << (count * 5 - len(data) * 8), count)
    expanded = [*(ord(each) >> 5 for each in label), 0, *(ord(each) & 31 for each in label)]
    checksum = _remainder([*expanded, *groups, *bytes(_CHECK_DIGITS)]) ^ 1
    return f"{label}1{''.join(_DIGITS[each] for each in (*groups, *_groups(checksum, _CHECK_DIGITS)))}"


def decode(label: str, text: str, size: int) -> bytes | None:
    """Returns the ``size`` bytes that the text encodes, or None unless it is exactly their encoding in lower or upper case."""
    number, count = 0, -(-size * 8 // 5)
    for digit in text.lower()[len(label) + 1 :][:count]:
        number = number << 5 | _DIGITS.find(digit) & 31
    data = (number >> (count * 5 - size * 8)).to_bytes(size)
    return data if text in (expected := encode(label, data), expected.upper()) else None


def _groups(number: int, count: int) -> list[int]:
    return [number >> 5 * position & 31 for position in reversed(range(count))]


def _remainder(groups: Iterable[int]) -> int:
    rest = 1
    for group in groups:
        top, rest = rest >> 25, (rest & 0x1FFFFFF) << 5 ^ group
        for bit, term in enumerate(_GENERATOR):
            rest ^= term * (top >> bit & 1)
    return rest
