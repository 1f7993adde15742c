"""Large values that say themselves whether they are whole: each begins with its label, and the label decides every byte."""

import random
import zlib
from typing import Final

SIZE_MAX: Final = 512 * 1024
"""The limit of a value."""
_NOISE: Final = random.Random(0).randbytes(2 * SIZE_MAX)


def value_of(label: str) -> bytes:
    """``label`` ends with a slash and the size in bytes."""
    head, size = f"{label}\n".encode(), int(label.rpartition("/")[2])
    start = zlib.crc32(head) % SIZE_MAX
    return head + _NOISE[start : start + size - len(head)]


def label_of(value: bytes) -> str:
    """The label of a whole value; of any other, a text that is no label."""
    label = value[:100].partition(b"\n")[0].decode(errors="replace")
    is_whole = label.rpartition("/")[2] == str(len(value)) and value == value_of(label)
    return label if is_whole else f"{len(value)} damaged bytes that begin with {value[:40]!r}"
