"""Lets a Raft log start at an index above 1, so that its indexes are higher than those of earlier logs
(``rostra.common.model.first_index``).

The log starts after an empty snapshot, as if the entries before it had been compacted.
"""

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import SnapshotMeta


def empty_snapshot(configuration: Configuration, first_index: int) -> SnapshotMeta:
    """Returns the empty snapshot before ``first_index``. It is the same on every server, and has the term and the time of a first entry."""
    return SnapshotMeta(
        snapshot_id="empty",
        cluster_id=configuration.cluster_id,
        index=first_index - 1,
        term=1,
        time_ns=0,
        configuration=configuration.encode(),
        configuration_index=first_index - 1,
    )
