"""The interface of an *engine*, the replicated log behind ``ConsensusServicer``. The Raft backend (``raft``) and the etcd backend
(``etcd``) implement it."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Protocol

from rostra.common.rpc.hold_time import HOLD_S
from rostra.consensus.core.model import ReadMode
from rostra.consensus.service.attachments import Attachments
from rostra.consensus.service.proposals import Outcome
from rostra.consensus.service.view import Leadership, View
from rostra.v1 import consensus_pb2


class Engine(Protocol):
    """One server of a replicated log. All methods may be called from any task of the same event loop."""

    @property
    def view(self) -> View:
        """What this server knows of the cluster and its log (not a view of the catalog)."""
        ...

    @property
    def state_machines(self) -> Attachments:
        """The attached state machines, and their snapshots."""
        ...

    @property
    def command_level(self) -> int:
        """The newest command level (format version) that this server understands (docs/design/versions.md)."""
        ...

    @property
    def state(self) -> str:
        """The state in one word: leader, follower, candidate, learner or unconfigured."""
        ...

    def stats(self) -> Mapping[str, str]:
        """The values of ``rostra info``, under Consul's names."""
        ...

    # -- proposals ---------------------------------------------------------------------------------------------------

    async def propose(
        self,
        commands: Sequence[bytes],
        *,
        only_in_term: int = 0,
        level: int = 1,
        forwarded_by: str = "",
        timeout_s: float = HOLD_S,
    ) -> list[Outcome]:
        """Commits commands in order. Returns for each command its log position, a definite error, or ``UnknownOutcome``.

        Raises ``Busy``, ``NotLeader``, ``NoLeader``, ``NotReady`` or ``BadRequest`` (too large) if nothing was done.

        - ``only_in_term``: refuses the commands in any other term. It is for work that only the leader of that term may do.
        - ``level``: the command level. The commands fail with ``Unsupported`` until every server understands it.
        - ``forwarded_by``: the node ID of a server that forwarded the commands to this one as its leader. They must not be forwarded again.
        """
        ...

    def propose_if_leader(
        self, commands: Sequence[bytes], *, only_in_term: int = 0, level: int = 1, forwarded_by: str = ""
    ) -> asyncio.Future[list[Outcome]] | None:
        """Non-blocking ``propose``. Returns None if this server would have to contact another one; the caller then awaits ``propose``. The
        caller enforces the timeout, and cancels the future after it."""
        ...

    # -- reads -------------------------------------------------------------------------------------------------------

    def try_read_index(self, mode: ReadMode) -> int:
        """Returns the result of ``read_index`` if it is known without waiting, and 0 otherwise."""
        ...

    async def read_index(self, mode: ReadMode, *, timeout_s: float = HOLD_S) -> int:
        """Returns an index that is not lower than that of any write acknowledged before this call. Raises ``NoLeader`` if that takes longer
        than ``timeout_s``."""
        ...

    def join_read(self, mode: ReadMode) -> asyncio.Future[int]:
        """Starts one non-blocking attempt of ``read_index``. The result is the index, or 0 if the caller must try again. Other callers
        share the future: do not cancel it, but call ``forget_read`` after ``read_attempt_s``."""
        ...

    def forget_read(self, batch: asyncio.Future[int]) -> None:
        """Abandons an attempt whose response may be lost. All its callers get 0."""
        ...

    @property
    def read_attempt_s(self) -> float:
        """An attempt without a response for this long counts as lost."""
        ...

    # -- leadership --------------------------------------------------------------------------------------------------

    @property
    def leadership(self) -> Leadership:
        """The current leader."""
        ...

    def watch_leadership(self) -> AsyncIterator[Leadership]:
        """Yields the current leader, then each new one. A slow reader may miss intermediate changes, but never the last one."""
        ...

    @property
    def last_contact_s(self) -> float:
        """Seconds since this server last heard from the leader: 0 on the leader, infinity if never."""
        ...

    @property
    def needed_index(self) -> int:
        """The index that a state machine must have applied to be at most ``last_contact_s`` old. This server may not have that entry
        yet."""
        ...


class Membership(Protocol):
    """The membership operations of ``ConsensusService``. They use protobuf messages, because a server may forward them to the leader."""

    knows_progress: bool
    """Whether ``get_configuration`` reports the members' replication progress without querying other servers."""

    async def get_configuration(self, request: consensus_pb2.GetConfigurationRequest) -> consensus_pb2.GetConfigurationResponse:
        """Returns the members, with the leader's view of their progress. If the request sets ``from_leader`` and there is no leader, raises
        ``NoLeader``."""
        ...

    async def change_member(self, request: consensus_pb2.ChangeMemberRequest) -> consensus_pb2.ChangeMemberResponse:
        """Adds, promotes or removes a member."""
        ...

    async def transfer_leadership(self, request: consensus_pb2.TransferLeadershipRequest) -> consensus_pb2.TransferLeadershipResponse:
        """Makes another server the leader."""
        ...

    def bootstrap(self, request: consensus_pb2.BootstrapRequest) -> consensus_pb2.BootstrapResponse:
        """Starts a new cluster."""
        ...
