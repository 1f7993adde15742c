"""The interface through which the Raft driver sends messages, snapshots and forwarded proposals to the other servers."""

from collections.abc import Sequence
from typing import Protocol

from rostra.consensus.core.messages import Message
from rostra.consensus.core.model import PeerId, SnapshotMeta
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.storage.snapshots import SnapshotStore
from rostra.errors import NotLeader


class Transport(Protocol):
    """The connections to the other servers. Messages may be lost, duplicated and reordered: Raft resends them where necessary."""

    def send(self, message: Message) -> None:
        """Sends a message after the earlier ones, or drops it. Never blocks. Calls ``Core.unreachable`` if the connection breaks."""
        ...

    async def send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int, snapshots: SnapshotStore) -> bool:
        """Sends a snapshot in chunks, from the offset that the peer already has. Returns True once the peer has installed it."""
        ...

    async def forward(self, leader: PeerId, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        """Forwards commands to the leader, which does not forward them again. A broken connection gives ``UnknownOutcome``."""
        ...

    def leader_changed(self, leader: PeerId) -> None:
        """Reports a new leader. Proposals that were forwarded to a former leader are abandoned, because it may hang and never respond."""
        ...


class NoTransport:
    """A ``Transport`` for a server without peers."""

    def send(self, message: Message) -> None:
        """Does nothing."""

    async def send_snapshot(self, peer: PeerId, meta: SnapshotMeta, term: int, snapshots: SnapshotStore) -> bool:
        """Sends nothing."""
        return False

    async def forward(self, leader: PeerId, commands: Sequence[bytes], only_in_term: int, level: int, timeout_s: float) -> list[Outcome]:
        """Raises ``NotLeader``."""
        raise NotLeader(leader.node_id)

    def leader_changed(self, leader: PeerId) -> None:
        """Does nothing."""
