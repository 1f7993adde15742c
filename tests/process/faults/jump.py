"""A restore that is interrupted between its jump and its last part."""

import time
from typing import Final

from tests.unit.common.backup.consul_files import consuls_file, key

JUMPED: Final = "indexes raised for a restore"
PARTS: Final = 600
"""Each waits for the commit of the one before, which leaves seconds to kill the server."""


def long_backup(index: int) -> bytes:
    """A file of another cluster, saved now at ``index``."""
    value = bytes(66_000)
    return consuls_file(
        *(key(f"part/{each}", Value=value) for each in range(PARTS)), index=index, ID=f"2-{index}-{time.time_ns() // 10**6}"
    )
