"""Interfaces of the services that the gateway calls, with only the methods that it needs. ``rostra.common.role_clients`` implements
them."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol, TypeVar

from msgspec import Struct

from rostra.common.access.operations import GossipOperation
from rostra.common.access.questions import Question, Verdict
from rostra.common.model.access import AccessKind, AccessRecord, Policy, Replication, Role, Token
from rostra.common.model.catalog import Check, CoordinateUpdate, HealthStatus, Service
from rostra.common.model.consistency import Consistency
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.events import Event
from rostra.common.model.key_answers import FoundKeys, ListedKeys
from rostra.common.model.keys import Transaction, TransactionResult
from rostra.common.model.members import Member
from rostra.common.model.sessions import Session
from rostra.common.role_clients.agent import AgentDescription, LocalCheck
from rostra.common.role_clients.catalog import DEFAULT, ReadOptions, Result
from rostra.common.role_clients.consensus import Configuration, RaftMember
from rostra.common.role_clients.dns import DnsClient
from rostra.common.role_clients.gossip import GossipStatus, KeyAction, KeyChange, KeyList
from rostra.common.role_clients.queries import QueryClient
from rostra.common.role_clients.snapshot import SavedSnapshot
from rostra.common.views.callers import Callers
from rostra.common.views.reader import BarrierReader, BatchWriter
from rostra.gateway.api.base.remote_datacenters import Datacenters

T = TypeVar("T")

Authorize = Callable[[GossipOperation, str], Awaitable[None]]
"""Asks the catalog whether the token of the present task may do an operation, on the named member if any. Raises ``PermissionDenied``."""


class GossipApi(Protocol):
    """Members, coordinates and keys of the gossip pools ``lan`` and ``wan``."""

    async def list_members(self, pool: str = "lan") -> tuple[Sequence[Member], bool]:
        """The members in order of name, and whether the list is complete."""
        ...

    async def join(self, addresses: Sequence[str], pool: str = "lan") -> int:
        """Joins these members. Returns how many answered; raises if none did."""
        ...

    async def force_leave(self, name: str, prune: bool = False, pool: str = "lan") -> None:
        """Marks a failed member as left. Raises ``NotFound`` if the name is not in the pool."""
        ...

    async def list_coordinates(self, pool: str = "lan") -> Mapping[str, Coordinate]:
        """Coordinates by member name. Members without a coordinate are left out."""
        ...

    async def get_status(self) -> GossipStatus:
        """The identity of this node, and its pools."""
        ...

    async def list_keys(self, pool: str = "lan", *, relay_factor: int = 0) -> KeyList:
        """The keys of every member."""
        ...

    async def change_key(self, action: KeyAction, key: bytes, pool: str = "lan", *, relay_factor: int = 0) -> KeyChange:
        """Changes the key at every member."""
        ...


class CoordinateApi(Protocol):
    """The coordinates that the catalog keeps: those of nodes that are not members."""

    async def list_told_coordinates(self) -> Mapping[str, Coordinate]:
        """The coordinates of this datacenter, by node name."""
        ...

    async def update_coordinate(self, update: CoordinateUpdate, datacenter: str = "") -> int:
        """Writes a coordinate. Returns the log index of the write. Raises ``NoPath``."""
        ...


class AgentApi(Protocol):
    """This node: its services and checks, and the agent itself."""

    async def get_self(self) -> AgentDescription: ...

    async def get_host(self) -> str:
        """Facts about the machine, as JSON."""
        ...

    async def list_services(self, *, service_id: str = "", name: str = "") -> Sequence[Service]:
        """All services of this node, or those with this ID or name."""
        ...

    async def wait_for_service(self, known: Service, wait_s: float) -> Service:
        """Returns the service with the ID of ``known`` as soon as it differs from ``known``, or after ``wait_s``. Raises ``NotFound``."""
        ...

    async def list_checks(self, *, concerning: Sequence[str] = ()) -> Sequence[Check]:
        """All checks of this node. With ``concerning``, only the node checks and those of the services with these IDs."""
        ...

    async def register_service(
        self, service: Service, checks: Sequence[LocalCheck] = (), *, replace_existing_checks: bool = False, token: str = ""
    ) -> None: ...

    async def deregister_service(self, service_id: str) -> None: ...

    async def register_check(self, check: LocalCheck, *, token: str = "") -> None: ...

    async def deregister_check(self, check_id: str) -> None: ...

    async def update_ttl(self, check_id: str, status: HealthStatus, output: str) -> None: ...

    async def set_maintenance(self, enable: bool, reason: str = "", service_id: str = "") -> None: ...

    async def set_token(self, slot: str, secret: str) -> None:
        """Replaces one of the agent's own tokens. Raises ``NotFound`` for an unknown slot."""
        ...

    async def leave(self) -> None: ...

    async def reload(self) -> tuple[Sequence[str], Sequence[str]]: ...

    def stream_logs(self, level: str = "info", *, json: bool = False) -> AsyncIterator[str]: ...


class EventsApi(Protocol):
    """The user events that reached this node."""

    def watch_events(self, name: str = "") -> AsyncGenerator[Sequence[Event], None]:
        """Yields the remembered events with this name (empty: any), oldest first, and then new ones as they arrive."""
        ...


class EventSender(Protocol):
    """The servers, which send user events."""

    async def fire_event(self, event: Event, datacenter: str = "") -> int:
        """Sends the event to every agent of the datacenter. Raises ``BadRequest`` for an invalid event, and ``NoPath``."""
        ...


class KeyApi(Protocol):
    """Keys and transactions of this datacenter or another one. A read that no server answers is sent again, until the hold time is over."""

    def get_at_once(self, keys: Sequence[bytes], consistency: Consistency) -> FoundKeys | None:
        """``get`` without waiting. None if the catalog is in another process, or needs another server."""
        ...

    async def get(self, keys: Sequence[bytes], consistency: Consistency, datacenter: str = "") -> FoundKeys:
        """At most 1024 keys."""
        ...

    async def list(
        self,
        prefix: bytes,
        consistency: Consistency,
        datacenter: str = "",
        *,
        names_only: bool = False,
        separator: bytes = b"",
        after: bytes = b"",
        limit: int = 0,
    ) -> ListedKeys:
        """Returns as soon as the first part is there. ``names_only``: the keys without values, each up to the first separator behind the
        prefix. ``after`` and ``limit`` select a part of the list."""
        ...

    async def transact(self, transaction: Transaction, consistency: Consistency, datacenter: str = "") -> TransactionResult:
        """Applies all operations, or none. ``consistency`` is for a transaction that only reads."""
        ...

    def read(self, transaction: Transaction, consistency: Consistency, datacenter: str = "") -> AsyncGenerator[TransactionResult, None]:
        """The result of a transaction that only reads, in parts of one moment. If it fails, the only part has the errors."""
        ...


class SessionApi(Protocol):
    """Sessions of this datacenter or another one."""

    async def create(self, session: Session, datacenter: str = "") -> str:
        """Begins a session. Returns its ID. Raises ``BadRequest`` or ``Conflict`` if its node or checks do not permit it."""
        ...

    async def destroy(self, session_id: str, datacenter: str = "") -> None:
        """Ends a session. An unknown one is no error."""
        ...

    async def renew(self, session_id: str, datacenter: str = "") -> tuple[Session, float | None]:
        """Starts the time to live again. Returns the session, and the seconds until it ends. Raises ``NotFound``."""
        ...


class QueryApi(Protocol):
    """``QueryService`` of the servers."""

    async def ask(self, call: Callable[[QueryClient], Awaitable[T]], datacenter: str = "") -> T:
        """The result of one call to a server of the datacenter; empty: this one. The call may be repeated. Raises ``NoPath``."""
        ...


class AclApi(Protocol):
    """The records of access control. Every method acts for the token of the present task (``rostra.common.rpc.caller``), and raises
    ``PermissionDenied`` if that token is unknown or lacks the right."""

    def of(self, datacenter: str) -> AclApi:
        """The records of another datacenter; for an empty name, these ones."""
        ...

    async def bootstrap(self, secret: str = "") -> Token:
        """Makes the first management token, with this secret or a random one."""
        ...

    async def resolve(self, secret: str) -> tuple[Token, Sequence[Policy], Sequence[Role]]:
        """The token with that secret, with the policies and roles that it links to."""
        ...

    async def set(self, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> tuple[AccessRecord, Sequence[str]]:
        """Creates or replaces a record. Returns the stored one, and warnings. Raises ``BadRequest``, ``Conflict`` or ``NotFound``."""
        ...

    async def clone(self, accessor_id: str, description: str = "") -> Token:
        """Makes a token with the links of another one."""
        ...

    async def delete(self, kind: AccessKind, record_id: str) -> int:
        """Removes a record. An unknown one is no error. Returns the log index."""
        ...

    async def get(self, kind: AccessKind, record_id: str = "", options: ReadOptions = DEFAULT, *, name: str = "") -> Result[AccessRecord]:
        """The record with that ID or name. Raises ``NotFound``."""
        ...

    async def list(
        self,
        kind: AccessKind,
        options: ReadOptions = DEFAULT,
        *,
        policy: str = "",
        role: str = "",
        auth_method: str = "",
        service: str = "",
    ) -> Result[Sequence[AccessRecord]]:
        """The records of a kind, in order of creation. At most one filter may be set."""
        ...

    async def replication(self) -> Replication:
        """How the copies of what the primary datacenter has are."""
        ...

    async def login(self, auth_method: str, bearer_token: str, meta: Mapping[str, str] | None = None) -> Token:
        """Makes a token for the credentials of another system."""
        ...

    async def logout(self) -> int:
        """Removes the token that the present task acts for, if a login made it. Returns the log index."""
        ...

    async def explain(self, questions: Sequence[Question], token: str = "") -> tuple[str, Sequence[Verdict]]:
        """The accessor ID of a token, and what it may do. ``token`` is a secret or accessor ID; empty: that of the present task."""
        ...


class RaftServers(Protocol):
    """The Raft configuration of a datacenter, and the ways to change it."""

    async def configuration(self, *, stale: bool = False) -> Configuration:
        """The Raft configuration of the leader, or with ``stale`` that of any server."""
        ...

    async def remove(self, member: RaftMember) -> None:
        """Removes a server from the Raft configuration."""
        ...

    async def transfer_leader(self, node_id: str = "") -> None:
        """Transfers leadership to this node, or to the most up-to-date voter."""
        ...


class RaftInfo(RaftServers, Protocol):
    """The servers of this datacenter."""

    async def leader_address(self) -> str:
        """``HOST:PORT`` of the leader; empty if none is known."""
        ...

    async def peers(self) -> Sequence[str]:
        """``HOST:PORT`` of each server in the Raft configuration."""
        ...


class SnapshotApi(Protocol):
    """Saves and restores the catalog of this datacenter or another one."""

    async def save(self, consistency: Consistency = Consistency.DEFAULT, datacenter: str = "") -> SavedSnapshot:
        """Returns as soon as the file begins."""
        ...

    async def restore(self, chunks: AsyncIterator[bytes], datacenter: str = "") -> int:
        """Restores a complete file. Returns the log index at which it replaced the catalog."""
        ...


class Backends(Struct, frozen=True, kw_only=True):
    """Everything that the endpoints call."""

    reader: BarrierReader
    writer: BatchWriter
    datacenters: Datacenters
    agent: AgentApi
    events: EventsApi
    gossip: GossipApi
    dns: DnsClient
    raft: RaftInfo
    servers_elsewhere: Callable[[str], RaftServers]
    autopilot: Any
    coordinates: CoordinateApi
    event_sender: EventSender
    keys: KeyApi
    sessions: SessionApi
    queries: QueryApi
    console: Any
    snapshots: SnapshotApi
    acl: AclApi | None = None
    """None: this process has no ``acl`` block, and no routes for access control."""
    callers: Callers | None = None
    """Knows what a token may do."""
    authorize: Authorize | None = None
    default_token: Callable[[], str] = lambda: ""
    """Returns the token of requests that have none."""
