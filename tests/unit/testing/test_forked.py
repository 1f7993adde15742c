"""Processes that a fork server starts, here one that ends at once."""

import os
import sys
from pathlib import Path

import pytest

from rostra.testing.forked import ForkServer


def test_a_fork_server_that_cannot_start_is_an_error_at_once(tmp_path: Path) -> None:
    server = ForkServer([sys.executable, "-S", "-c", "raise SystemExit(1)"], os.environ)
    for _ in range(2):
        with pytest.raises(OSError, match="the process that starts agents has ended"):
            server.start(tmp_path, {}, ["agent"], [0, 1, 2])
    server.close()
