"""Decides when the Raft log's size triggers a snapshot, and how much of the log is retained after one (docs/design/consensus.md).

All limits follow from one number, the *allowance*: the size of the latest snapshot, but at least ``Options.log_bytes``. So a large state is
written again only after as many bytes of entries, and the disk holds a small multiple of the state.
"""

from collections.abc import Iterable
from typing import Final

from rostra.consensus.core.log import Log
from rostra.consensus.core.progress import Progress
from rostra.consensus.core.ready import Options

MARGIN_BYTES: Final = 32 * 1024**2
"""The free disk space needed in addition to the next snapshot: for the store's reserve, and for the entries that arrive meanwhile."""
MIN_RECLAIM_BYTES: Final = 1024**2
"""A snapshot that replaces fewer bytes of entries is not taken to make room."""


def is_low_on_space(free_bytes: float, snapshot_bytes: int, unsaved_bytes: int) -> bool:
    """Whether the next snapshot may soon not fit on the disk. At most, it is about as large as the latest snapshot plus the entries
    since."""
    return free_bytes < snapshot_bytes + unsaved_bytes + MARGIN_BYTES


def due_bytes(options: Options, snapshot_bytes: int, *, low_on_space: bool) -> int:
    """Returns the size of the entries after the latest snapshot at which the next one is due."""
    return snapshot_bytes // 4 if low_on_space else _allowance(options, snapshot_bytes)


def compaction_index(log: Log, options: Options, snapshot_index: int, snapshot_bytes: int, peers: Iterable[Progress]) -> int:
    """Returns the last entry to remove after a snapshot.

    Trailing entries stay for peers that are slightly behind, up to half the allowance. A peer that is receiving an earlier snapshot, or is
    catching up after one, would need another one without the entries after it. They stay too, up to twice the allowance."""
    allowance = _allowance(options, snapshot_bytes)
    trailing = max(snapshot_index - options.trailing_logs, log.index_before(allowance // 2, snapshot_index))
    oldest = log.index_before(allowance * 2, snapshot_index)
    receivers = [max(peer.snapshot_index, peer.match_index) for peer in peers if peer.snapshot_index]
    return min([trailing, *(index for index in receivers if index >= oldest)])


def _allowance(options: Options, snapshot_bytes: int) -> int:
    return max(options.log_bytes, snapshot_bytes)
