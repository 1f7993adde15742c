"""Determines the width of the terminal."""

import os
import sys

WIDTH_MIN = 40


def width(otherwise: int) -> int:
    """Returns the width of the terminal on standard output. Returns ``otherwise`` if the output is a file or a pipe."""
    try:
        columns = os.get_terminal_size(sys.stdout.fileno()).columns
    except OSError, ValueError:
        return otherwise
    return max(columns, WIDTH_MIN) if columns else otherwise  # a terminal that does not know its size reports 0
