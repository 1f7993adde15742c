"""Raises the log index of a running cluster before a restore (docs/design/consensus.md#indexes-after-a-recovery).

Clients use indexes for blocking queries and as fencing tokens, so they must not fall below those that the backup's cluster handed out. The
target is the recovery index, which is estimated from the backup's index and age.

The jump is one log entry that names an absolute index. It therefore happens on all servers or on none, and repeating it is harmless.

The catalog jumps instead of the log: the command sets an offset between log indexes and the indexes that clients see. Raft and etcd keep
consecutive entries and need no special case.
"""

import enum
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from rostra.common.model.first_index import MAX_INDEX, BackupPoint, is_clear_of, recovery_index, recovery_warnings

log = logging.getLogger("rostra.catalog")

INDEXES_CAN_FALL: Final = "Indexes and fencing tokens may decrease, because the Raft index could not be raised"


class IndexJump(enum.Enum):
    """When a restore of another cluster's backup raises the log index."""

    NEVER = enum.auto()
    BY_AGE = enum.auto()
    """Raise it if it is below the backup's recovery index."""
    UNLESS_CLEAR = enum.auto()
    """Raise it only if it is not already safely above the backup's indexes.

    Used for ``-init-from``, whose log normally starts at the recovery index. An unused log on etcd may have started lower.
    """


async def raise_index_above(
    backup: BackupPoint, index: int, jump_to: Callable[[int], Awaitable[int]], jump: IndexJump, wall_s: float
) -> list[str]:
    """Raises the cluster's log index, currently ``index``, if necessary. Logs and returns any warnings."""
    target = recovery_index(backup, wall_s)
    if jump is IndexJump.NEVER or target <= index or (jump is IndexJump.UNLESS_CLEAR and is_clear_of(index, backup)):
        return []
    if target > MAX_INDEX:
        warnings = [f"{INDEXES_CAN_FALL}: it would exceed 2^53"]
    else:
        reached = await jump_to(target)
        log.info("indexes raised for a restore", extra={"from_index": index, "index": reached})
        warnings = recovery_warnings(backup, wall_s, reached)
    for warning in warnings:
        log.warning("check the indexes after the recovery", extra={"problem": warning})
    return warnings
