"""The sizes of tests that repeat one scenario many times. CI has time only for the smaller ones."""

import os
from typing import Final

IS_FULL: Final = os.environ.get("TESTS_FULL_SIZE", "") not in ("", "0")


def sized[Size](usual: Size, *, full: Size) -> Size:
    """Returns ``full`` with ``TESTS_FULL_SIZE=1``, and ``usual`` without."""
    return full if IS_FULL else usual
