"""A Raft log that does not begin at index 1, because it takes the place of a log on etcd. It continues the indexes of that log, so that no
client sees them fall.

The log begins after an empty snapshot, as if the entries before it had been compacted.
"""

from __future__ import annotations

import logging
import time
import uuid

from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import HardState, Member, PeerId, SnapshotMeta, Suffrage, Write
from rostra.consensus.storage.snapshots import SnapshotStore
from rostra.consensus.storage.storage import Store

log = logging.getLogger("rostra.consensus")

TERM = 1


def begin_at(first_index: int, store: Store, snapshots: SnapshotStore, *, node_id: str, node_name: str, address: str) -> None:
    """Starts a new cluster with this server alone. Does nothing if the store has a log already."""
    found = store.recover()
    if found.last_index or found.hard_state.cluster_id:
        return
    own = Member(PeerId(node_id, found.store_id), Suffrage.VOTER, node_name, address)
    configuration = Configuration(str(uuid.uuid4()), (own,))
    index = first_index - 1
    empty = SnapshotMeta(
        snapshot_id="empty",
        cluster_id=configuration.cluster_id,
        index=index,
        term=TERM,
        time_ns=time.time_ns(),
        configuration=configuration.encode(),
        configuration_index=index,
    )
    snapshots.create(empty).finish()
    store.perform([Write(1, HardState(TERM, cluster_id=configuration.cluster_id), restore=True, snapshot=empty)])
    log.info("cluster bootstrapped", extra={"cluster": configuration.cluster_id, "first_index": first_index})
