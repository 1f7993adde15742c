"""Computes the log index at which a cluster starts, or continues after a recovery from a backup
(docs/design/consensus.md#indexes-after-a-recovery).

Indexes must never decrease, because clients use them as fencing tokens. A lost cluster cannot report its last index, so a recovery
estimates an upper bound from the index and the age of the backup. That cannot account for an earlier recovery from another backup. A
cluster with locks therefore continues at the *clock index*, which is derived from the wall clock alone, but does not fit into 32 bits.
"""

from typing import Final, NamedTuple

MARGIN: Final = 10**8
"""The safety margin that is added to the index of a backup. Half of it absorbs a clock that is behind, and the other half always
remains."""
WRITES_PER_S: Final = 10_000
"""The highest average write rate that a recovery allows for."""
SIGNED_32_BITS: Final = 2**31
UNSIGNED_32_BITS: Final = 2**32
"""No 32-bit client works from this index on, so a recovery may as well use the clock index, which does not depend on the backup."""
EPOCH_S: Final = 1_735_689_600
"""The start of 2025, from which the clock index counts. It then has at most 14 digits until 2056, which is as many as Lua prints of a
number."""
INDEXES_PER_S: Final = 100_000
FALLBACK_JUMP: Final = 10**9
"""The number of indexes that are reserved for writes after a backup, if the clock cannot be used."""
MAX_BY_CLOCK: Final = 2**52
"""The cap on the clock index, so that a double, and thus JSON, can hold it exactly."""
MAX_INDEX: Final = 2**53 - 1
"""No restore jumps beyond this index."""
CLOCK_SKEW_S: Final = 60
"""Clocks that differ by less cause no warning."""
SKIPPED_TERMS: Final = 100_000
"""How far a recovery with ``peers.json`` raises the Raft term. The catalog recognizes the recovery by this gap. Stored logs can have gaps
of 1,000, from recoveries that must not raise the indexes now."""


class BackupPoint(NamedTuple):
    """The last index of a backup, and when it was current, in seconds since 1970. An unknown time is 0, which counts as very old.
    ``has_locks`` is whether its cluster may have granted a lock."""

    last_index: int = 0
    time_s: int = 0
    has_locks: bool = False


NO_BACKUP: Final = BackupPoint()


def clock_index(wall_s: float) -> int:
    """Returns the clock index for a Unix time. No log grows as fast as this index."""
    return min(max(int((wall_s - EPOCH_S) * INDEXES_PER_S), 1), MAX_BY_CLOCK)


def first_index(wall_s: float, *, configured: int = 0, backup: BackupPoint = NO_BACKUP) -> int:
    """Returns the first index of a log that starts at ``wall_s``. ``configured`` is a lower bound; the value 1 also disables the use of the
    clock."""
    if not backup.last_index:
        return configured or 1
    if configured == 1:
        return backup.last_index + FALLBACK_JUMP
    return max(configured, recovery_index(backup, wall_s))


def recovery_index(backup: BackupPoint, wall_s: float) -> int:
    """Returns an index above any that the backup's cluster, or an earlier recovery from the backup, can have reached at ``wall_s``."""
    by_clock = clock_index(wall_s)
    growth = min(max(int((wall_s - backup.time_s) * WRITES_PER_S), -MARGIN // 2), MAX_BY_CLOCK)
    if backup.last_index >= UNSIGNED_32_BITS:
        return by_clock if by_clock > backup.last_index else backup.last_index + FALLBACK_JUMP + max(growth, 0)
    estimate = backup.last_index + MARGIN + growth
    return max(estimate, by_clock) if backup.has_locks or estimate >= UNSIGNED_32_BITS else estimate


def is_clear_of(index: int, backup: BackupPoint) -> bool:
    """Whether ``index`` is as far above the backup as every recovery puts it."""
    return index > backup.last_index and (index >= UNSIGNED_32_BITS or index >= backup.last_index + MARGIN // 2)


def recovery_warnings(backup: BackupPoint, wall_s: float, index: int) -> list[str]:
    """Returns the warnings for a recovery that continues at ``index``."""
    warnings = []
    if backup.time_s > wall_s + CLOCK_SKEW_S or backup.last_index >= max(UNSIGNED_32_BITS, clock_index(wall_s)):
        ahead = "time" if backup.last_index < UNSIGNED_32_BITS else "index"
        warnings.append(
            f"Check the server's clock: the {ahead} of the backup is ahead of it. "
            "Fencing tokens may be lower than those issued after an earlier recovery from this backup"
        )
    if backup.last_index < SIGNED_32_BITS <= index:
        warnings.append(
            f"Indexes continue at {index}, which is above 2^31, so that fencing tokens keep increasing. "
            "Clients with 32-bit indexes will fail"
        )
    return warnings
