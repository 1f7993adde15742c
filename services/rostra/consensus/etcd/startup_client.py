"""Lets an agent read and append to the log in etcd before its roles have started.

This client holds no lease, so it is not a member of the cluster and never becomes the leader.
"""

import random
import secrets
import time
from collections.abc import AsyncIterator, Sequence

from rostra.common.model.consensus import AttachEvent, Entries, SnapshotData, SnapshotStart
from rostra.consensus.core.model import PeerId
from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.follow import Follower
from rostra.consensus.etcd.keys import NONCE_BYTES, Cluster, Keys, decode_record
from rostra.consensus.etcd.levels import raise_level
from rostra.consensus.etcd.log import append_request, next_batch
from rostra.consensus.etcd.methods import get
from rostra.consensus.etcd.snapshots import Snapshots
from rostra.consensus.etcd.state import State
from rostra.consensus.service.convert import committed
from rostra.errors import Unavailable
from rostra.version import COMMAND_LEVEL


class StartupClient:
    """A client of the log in etcd that is not a cluster member. ``read`` and ``append`` work only while ``run`` is running. The methods
    raise the errors of ``Access``."""

    def __init__(self, access: Access, prefix: str, *, first_index: int, rng: random.Random) -> None:
        self.prefix = prefix
        self._access = access
        self._state = State(Keys(prefix), PeerId("", ""), COMMAND_LEVEL)
        self._follower = Follower(self._state, access, level=COMMAND_LEVEL, first_index=first_index, rng=rng)

    @property
    def server_names(self) -> Sequence[str]:
        """The names of the servers that have a lease."""
        return [server.name for server in self._state.servers.values()]

    async def cluster_id(self, within_s: float) -> str:
        """Reads the cluster ID from etcd without changing anything. Returns an empty string if there is no log."""
        found = await self._access.range(get(self._state.keys.cluster).request_range, within_s=within_s)
        return decode_record(found.kvs[0], Cluster).id if found.kvs else ""

    async def run(self) -> None:
        """Follows the log until cancelled. Creates it if there is none."""
        await self._follower.run()

    async def read(self, within_s: float) -> AsyncIterator[AttachEvent]:
        """Yields the newest snapshot, if there is one, and then all later entries."""
        await self._follower.wait_until_caught_up()
        if not await self._follower.read_to_end(within_s):
            raise Unavailable("the log in etcd changed while it was being read")
        state = self._state
        newest, last_index = state.newest, state.log.last_index
        covered = 0 if newest is None else newest.index
        entries = state.log.slice(covered + 1, last_index + 1) if covered < last_index else ()
        if newest is not None:
            yield SnapshotStart(state.cluster_id, newest.index, newest.term, newest.time_ns)
            async for chunk in Snapshots(state, self._access, trailing=0, compact=False).read(newest):
                yield SnapshotData(chunk, last=False)
            yield SnapshotData(b"", last=True)
        yield Entries(committed(entries), last_index)

    async def append(self, command: bytes, *, level: int, after_index: int) -> None:
        """Appends the command only if the log still ends at ``after_index``. The caller must read the log to learn the outcome."""
        state, local_log = self._state, self._state.log
        await raise_level(state, self._access, level, COMMAND_LEVEL)
        if state.is_current and local_log.last_index == after_index:
            batch = next_batch(local_log, secrets.token_bytes(NONCE_BYTES), [command], state.level, local_log.last_time_ns, time.time_ns())
            await self._access.txn(append_request(state.keys, local_log, batch))
