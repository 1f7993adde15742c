"""ProcessService, which runs in the gossip process and coordinates the other processes of its node (docs/design/processes.md).

Each process reports its state on a stream. The relay keeps the list of these processes (the ``Roster``), sends it to all of them, and
forwards *orders* (commands such as reload or stop) from one to the others.

It also publishes gossip tags for the other nodes: whether this node's catalog or local role is down, which troubles (persistent problems)
its processes have, and on which hosts their ports are.

The file ``roles.json`` keeps this state across restarts of gossip:

- The roles of the other processes, so that one that fails to start after a power cut is still reported as missing.
- Their hosts. Otherwise autopilot would change the server's address at each start of gossip.
- The latest generations of their data (see ``generations``).
- If local shares the data directory, the machine's boot ID, because check results are invalid after a reboot.
- Otherwise, the address at which local reached gossip, because local takes longer to find a new one.
- Whether local has a failure that it could not send, so that a restart does not bring the dead instance back.

Without the file, gossip announces that it knows of no local role, and the leader decides whether the node needs one.
"""

import asyncio
import contextlib
import itertools
import logging
import math
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from rostra.agent.departure import LEAVE_TIMEOUT_S
from rostra.agent.housekeeping import next_round
from rostra.agent.node.generations import Generation, LatestGenerations, generations_from_proto, generations_to_proto, must_yield
from rostra.agent.node.hosts import HOST_TAGS, Host, Hosts
from rostra.agent.node.isolation import Isolation
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.roster import FIRST_REPORT_TICKS, MAX_DESCRIPTION_BYTES, ROLES, UNCHECKED_AFTER_TICKS, Roster, troubles_of
from rostra.agent.node.sole_roles import RECONNECT_GRACE_S, SOLE_ROLES, SUCCESSOR
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.loop.beats import next_beat
from rostra.common.loop.stream_tasks import StreamTasks
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.access_rules import is_uuid
from rostra.common.model.identity import Identity
from rostra.common.model.processes import (
    AWAITS_TAG,
    DOWN_TAG,
    LOCAL_LIKELY,
    LOCAL_TAG,
    LOCAL_UNKNOWN,
    LOST_LOCAL,
    OUTDATED_RESULTS,
    ROLES_TAG,
    UNSENT_FAILURE,
    ProcessState,
    RoleProcess,
    roles_tag,
)
from rostra.common.model.troubles import KINDS, NO_SERVER, TROUBLE_TAG, Trouble, trouble_tag
from rostra.common.part import Part
from rostra.common.role_clients.gossip import LAN, WAN, GossipClient
from rostra.common.system import boot_id
from rostra.common.telemetry import troubles
from rostra.config.roles import CLIENT_ROLES, SERVER_ROLES, WITHOUT_LISTENER
from rostra.config.values import ALL_ROLES
from rostra.errors import BadRequest, Conflict, RostraError
from rostra.v1 import processes_pb2_grpc
from rostra.v1.agent_pb2 import SetTokenRequest
from rostra.v1.processes_pb2 import GetListRequest, GetListResponse, NodeProcess, OrderOutcome, RelayRequest, RelayResponse, ReportResponse
from rostra.version import is_too_old, too_old_message

log = logging.getLogger("rostra.agent")

FILE: Final = "roles.json"
HOSTS_KEY: Final = "hosts"
BOOT_PREFIX: Final = "boot:"
ADDRESS_PREFIX: Final = "at:"
"""The boot ID and gossip's address are stored as keys with these prefixes."""
FORGOTTEN_KEY: Final = "forgotten"
"""A key that means that gossip started with an empty data directory, and that no local role has reported since."""
UNSENT_KEY: Final = "unsent"
"""A key that means that the node has announced ``UNSENT_FAILURE``."""
TICK_INTERVAL_S: Final = 1.0
RESEND_LIST_AFTER_REPORTS: Final = 2
"""An unchanged list is sent after this many reports, to show that gossip is alive."""
PROBE_INTERVAL_S: Final = 2.0
ORDER_TIMEOUTS_S: Final[Mapping[str, float | None]] = {"reload": 20.0, "token": 5.0, "leave_raft": LEAVE_TIMEOUT_S + 5.0, "logs": None}
"""How long the processes may take for each kind of order; None means no limit. Other orders get ``DEFAULT_ORDER_TIMEOUT_S``."""
DEFAULT_ORDER_TIMEOUT_S: Final = 2.0
ORDER_TIMED_OUT: Final = "it did not answer in time"
DUPLICATE_EXPIRY_S: Final = 3.0
"""If a process that was refused as a duplicate (a second consensus or local process) has not retried for this long, it has exited or was
admitted."""
MAX_UNSENT: Final = 256
_REPORTABLE_STATES: Final = (ProcessState.RUNNING.value, ProcessState.WAITING.value, ProcessState.STOPPED.value)
_OWN_TAGS: Final = (AWAITS_TAG, DOWN_TAG, LOCAL_TAG, ROLES_TAG, TROUBLE_TAG, *HOST_TAGS.values())

type _Stored = dict[str, bool | dict[str, Host]]
"""The content of the file: for each role, whether it was down. Only a split server also has the key ``HOSTS_KEY``."""


class _Stream:
    """The queue of messages for one process. The stream is closed by None, or when the process stops reading."""

    def __init__(self) -> None:
        self.unsent: asyncio.Queue[ReportResponse | None] = asyncio.Queue()
        self.reports_since_list = 0
        """The number of reports received since the list was last sent."""
        self.refusal = ""
        """Why the process was not admitted, or an empty string."""
        self.generations: Mapping[str, Generation] = {}
        """As the process last reported them."""

    def send(self, message: ReportResponse | None) -> None:
        if message is not None and message.processes:
            self.reports_since_list = 0
        if self.unsent.qsize() <= MAX_UNSENT:
            self.unsent.put_nowait(message if self.unsent.qsize() < MAX_UNSENT else None)


class _Order:
    """An order in progress. ``pending`` maps the ID of each process that has not finished it to that process's name."""

    def __init__(self, request: RelayRequest) -> None:
        self.request = request
        self.is_streaming = request.order.HasField("logs")
        """Whether the order keeps producing outcomes until it is cancelled, as an order for logs does."""
        self.pending: dict[str, str] = {}
        self.responses: asyncio.Queue[RelayResponse] = asyncio.Queue()
        self._lost = 0
        """The number of log lines dropped since the last response, because the caller was too slow."""

    def add_outcome(self, process_id: str, outcome: OrderOutcome) -> None:
        name = self.pending.get(process_id) if self.is_streaming and not outcome.error else self.pending.pop(process_id, None)
        if name is None:
            return
        if self.is_streaming and not outcome.error and self.responses.qsize() >= MAX_UNSENT:
            self._lost += sum(1 + line.lost for line in outcome.lines)
            return
        response = RelayResponse(process=name, outcome=outcome)
        if response.outcome.lines:
            response.outcome.lines[0].lost += self._lost
            self._lost = 0
        self.responses.put_nowait(response)


class Relay(processes_pb2_grpc.ProcessServiceServicer, Part):
    """Implements ProcessService, and runs the loops that update the gossip tags and the file.

    ``admits`` is true if the node's catalog has an admission port.
    """

    name = "relay"

    def __init__(
        self,
        own: OwnProcess,
        gossip: GossipClient,
        directory: Path | None,
        identity: Identity,
        *,
        has_wan: bool = False,
        admits: bool = False,
        has_full_gateway: bool = False,
        awaits_cluster: bool = False,
        take_node_id: Callable[[str], None] | None = None,
    ) -> None:
        """``awaits_cluster`` is true if the server will pin its cluster ID (store it as the only one to accept), but has none yet.

        ``has_full_gateway`` is true if the gateway process also runs local. ``take_node_id`` makes gossip adopt the node ID of the Raft log
        (see ``sole_roles``).
        """
        self._take_node_id = take_node_id
        self._awaits_cluster = awaits_cluster
        self._own = own
        self._gossip = gossip
        self._directory = directory
        self._too_old: dict[str, str] = {}
        """The last logged refusal of an old process, by role. Such a process may retry several times a second."""
        self._external_roles = [role for role in (ALL_ROLES if identity.server else CLIENT_ROLES) if role not in own.roles]
        """The roles that this kind of node can have, but that do not run in this process."""
        self._stored = _read(directory / FILE) if directory is not None else {}
        # An operator who makes the server forget its cluster has chosen another Raft log.
        self._latest = LatestGenerations(self._stored, set(self._external_roles) - ({"consensus"} if awaits_cluster else set()))
        self._must_store = asyncio.Event()
        self._isolation = Isolation(gossip, identity.name, identity.datacenter, has_unsent_failure=UNSENT_KEY in self._stored)
        """Decides when to announce that this node cannot reach any server."""
        # A missing file alone is no sign of loss, because an operator who removes a role deletes it. The gossip peers must be missing too.
        is_empty = directory is not None and not self._stored and not (directory / "gossip" / "lan.peers").exists()
        self._has_lost_directory = is_empty or FORGOTTEN_KEY in self._stored
        self._has_sign_of_local = has_full_gateway or (directory is not None and (directory / "local").is_dir())
        self._local_key = next((key for key in self._stored if key.startswith((BOOT_PREFIX, ADDRESS_PREFIX))), "")
        """The file's key that records where the last local process ran, or an empty string if that is unknown."""
        self._local_id = ""
        """The ID of the process that ``_local_key`` describes."""
        described = own.describe()
        self._address_key = f"{ADDRESS_PREFIX}{described.advertise_address} {described.address}"
        first_report_ticks = (
            UNCHECKED_AFTER_TICKS if self._local_key.startswith(BOOT_PREFIX) or "local" in own.roles else FIRST_REPORT_TICKS
        )
        self._roster = Roster(described, self._expected_roles(), first_report_ticks, self._result_validity_ticks())
        with_port = [role for role in self._external_roles if role == "consensus" or (role == "catalog" and admits)]
        hosts = self._stored.get(HOSTS_KEY)
        self._hosts = Hosts(identity, with_port, hosts if isinstance(hosts, dict) else {})
        """The hosts on which other processes have the server port or the admission port."""
        self._pools = (LAN, WAN) if has_wan else (LAN,)
        self._announced = self.first_tags
        """The tags that gossip currently has, by pool."""
        self._streams: dict[str, _Stream] = {}
        self._published = 0
        """The version of the roster that was last sent to the processes."""
        self._orders: dict[int, _Order] = {}
        self._order_ids = itertools.count(1)
        self._started_at = self._refused_at = time.monotonic()

    def _expected_roles(self) -> dict[str, bool]:
        """Returns the roles that the node must have, and for each whether it was down when gossip last ran.

        A new cluster expects no DNS and no gateway, because those of the former cluster switch to it only if their roles are not listed
        (``identity_rules.was_rebuilt``).
        """
        roles = [role for role in self._external_roles if not (self._awaits_cluster and role in WITHOUT_LISTENER)]
        return {role: self._stored.get(role) is True for role in roles if role in self._stored or role in SERVER_ROLES}

    def _result_validity_ticks(self) -> float:
        """Returns for how many ticks the node's existing check results stay valid while local has not reported."""
        if "local" not in self._external_roles:
            return math.inf
        if self._local_key.startswith(BOOT_PREFIX) and self._local_key != BOOT_PREFIX + boot_id():
            return 0
        return UNCHECKED_AFTER_TICKS if self._local_key == self._address_key else math.inf

    @property
    def _knows_local(self) -> bool:
        """Whether this process runs the local role, or another process has run it."""
        return "local" not in self._external_roles or "local" in self._roster.to_expect

    @property
    def _former_local(self) -> str:
        """The value of ``LOCAL_TAG``, or an empty string for no tag."""
        if self._knows_local:
            return ""
        return LOCAL_LIKELY if self._has_sign_of_local else LOCAL_UNKNOWN if self._has_lost_directory else ""

    @property
    def _awaits_local(self) -> bool:
        """Whether a local role may run in another process, is not ready yet, and still has time."""
        return self._roster.awaits_local and (bool(self._former_local) or "local" in self._roster.to_expect)

    @property
    def first_tags(self) -> dict[str, dict[str, str]]:
        """The current tags for down roles and hosts, by pool. Gossip must also start with them, or the node would briefly seem healthy or
        on another host."""
        tags = {pool: self._hosts.tags(pool) for pool in self._pools}
        lacking = self._roster.lacking
        # Consensus is announced as down only if it runs on its own host.
        if "consensus" in self._hosts.by_role and self._roster.has_lost("consensus"):
            lacking.append("consensus")  # it may still vote, but cannot report that its port reaches no catalog
        if lacking:
            tags[LAN][DOWN_TAG] = ",".join(lacking)
        if self._roster.has_outdated_results:
            tags[LAN][AWAITS_TAG] = OUTDATED_RESULTS
        elif self._isolation.has_unsent_failure and self._knows_local:
            tags[LAN][AWAITS_TAG] = UNSENT_FAILURE
        elif self._awaits_local:
            tags[LAN][AWAITS_TAG] = "local"
        if self._former_local:
            tags[LAN][LOCAL_TAG] = self._former_local
        return tags

    def processes(self) -> Sequence[NodeProcess]:
        self._roster.report(self._own.describe())
        return self._roster.processes

    async def run(self) -> None:
        probing = {"probe": self._keep_probing()} if self._external_roles else {}
        await run_until_first_ends(look=self._tick_forever(), store=self._keep_storing(), **probing)

    async def Report(self, requests: Any, context: Any) -> AsyncIterator[ReportResponse]:  # noqa: N802
        stream = _Stream()
        async with StreamTasks() as tasks:
            tasks.start(self._read_reports(requests, stream), "reports of a process")
            while (message := await stream.unsent.get()) is not None:
                yield message
        if stream.refusal:
            raise Conflict(stream.refusal)

    async def GetList(self, request: GetListRequest, context: Any) -> GetListResponse:  # noqa: N802
        age_ms = round((time.monotonic() - self._started_at) * 1000) if self._awaits_cluster else None
        generations = generations_to_proto(self._latest.by_role)
        return GetListResponse(
            processes=self.processes(), new_for_ms=age_ms, token_changes=self._own.token_changes(), generations=generations
        )

    async def Relay(self, request: RelayRequest, context: Any) -> AsyncIterator[RelayResponse]:  # noqa: N802
        kind = request.order.WhichOneof("kind")
        if kind is None:
            raise BadRequest("order is required", field="order")
        order_id, order = next(self._order_ids), _Order(request)
        is_for_own = request.caller_id != self._own.id
        if kind == "token" and is_for_own:  # this process goes first, because a process that starts meanwhile gets the tokens from it
            order.pending[self._own.id], is_for_own = self._own.roles[0], False
            await self._execute_locally(order)
        self._orders[order_id] = order
        limit_s = ORDER_TIMEOUTS_S.get(kind, DEFAULT_ORDER_TIMEOUT_S)
        timeout_handle = None if limit_s is None else asyncio.get_running_loop().call_later(limit_s, _time_out, order)
        try:
            async with StreamTasks() as tasks:
                for process in self.processes():
                    if process.id != self._own.id:
                        self._forward(order_id, process)
                if is_for_own:
                    order.pending[self._own.id] = self._own.roles[0]
                    tasks.start(self._execute_locally(order), "order")
                while order.is_streaming or order.pending or not order.responses.empty():
                    yield await order.responses.get()
        finally:
            del self._orders[order_id]
            if timeout_handle is not None:
                timeout_handle.cancel()
            for process_id, stream in self._streams.items():
                if order.is_streaming and process_id in order.pending:
                    stream.send(ReportResponse(order_id=order_id))

    def _forward(self, order_id: int, process: NodeProcess) -> None:
        order = self._orders[order_id]
        if process.id == order.request.caller_id:
            return
        order.pending[process.id] = process.name
        if process.id in self._streams:
            self._streams[process.id].send(ReportResponse(order_id=order_id, order=order.request.order))
        else:
            order.add_outcome(process.id, OrderOutcome(error=process.reason))

    async def _execute_locally(self, order: _Order) -> None:
        async with contextlib.aclosing(self._own.outcomes(order.request.order)) as outcomes:
            async for outcome in outcomes:
                order.add_outcome(self._own.id, outcome)

    async def _read_reports(self, requests: Any, stream: _Stream) -> None:
        process_id, final_state = "", (ProcessState.DOWN, "its connection was lost")
        try:
            async for request in requests:
                if process_id and self._streams.get(process_id) is not stream:
                    return
                if not request.HasField("process"):
                    if request.order_id in self._orders:
                        self._orders[request.order_id].add_outcome(process_id, request.outcome)
                    continue
                process = self._validated(request.process, process_id)
                stream.generations = generations_from_proto(request.generations)
                if not process_id and (refusal := self._refusal(process, stream.generations)):
                    stream.refusal = refusal
                    return
                is_only_asking = not process_id and process.state == ProcessState.STOPPED.value
                if not is_only_asking and self._latest.record(process.roles, stream.generations):
                    self._must_store.set()
                if self._own.merge_tokens(request.token_changes):
                    for each in self._streams.values():
                        each.send(self._list_with_tokens())
                if process.state == ProcessState.STOPPED.value:
                    final_state = (ProcessState.STOPPED, "it was stopped")
                    return
                awaited_local = self._awaits_local
                self._roster.report(process)
                self._publish()
                if process_id:
                    stream.reports_since_list += 1
                    if stream.reports_since_list >= RESEND_LIST_AFTER_REPORTS:
                        stream.send(ReportResponse(processes=self._roster.processes))
                    if awaited_local and not self._awaits_local:
                        await self._announce()  # immediately, because the node's services may be out of DNS until then
                else:
                    process_id = process.id
                    self._add_stream(process_id, stream)
                    self._hosts.follow(self._roster.processes)
                    await self._announce()  # immediately, or autopilot would move a new server to gossip's address
        finally:
            stream.send(None)
            if self._streams.get(process_id) is stream:
                self._roster.mark_gone(process_id, *final_state)
                self._drop_stream(process_id, final_state[1])
                self._publish()

    def _refusal(self, process: NodeProcess, generations: Mapping[str, Generation]) -> str:
        """Returns why the process is refused, or an empty string if it is admitted. A duplicate is also reported as a trouble. A
        process that must yield its role to this one is dismissed."""
        if is_too_old(process.version):
            text = too_old_message(f"the {process.roles[0]} process on {process.host}", process.version)
            if self._too_old.get(process.roles[0]) != text:
                self._too_old[process.roles[0]] = text
                log.warning("refusing a process", extra={"reason": text})
            return text
        if replaced := self._latest.replaced_roles(generations):
            return f"another process has run {', '.join(replaced)} since this one, and has newer data"
        for holder in self._roster.processes:
            roles = ", ".join(sorted(SOLE_ROLES.intersection(process.roles, holder.roles)))
            if holder.id != process.id and holder.id in self._streams and must_yield(self._streams[holder.id].generations, generations):
                self._dismiss(holder.id, f"the process on {process.host} has the current data of {roles}, and takes over")
            if roles and holder.id != process.id and holder.id in (self._own.id, *self._streams):
                text = f"{roles} is already running on {holder.host} (PID {holder.pid}), so the process on {process.host} is rejected"
                troubles.report("doubled", f"{text}.")
                self._refused_at = time.monotonic()
                return f"{text}. {KINDS['doubled'].advice}"
        # A process that may have a running predecessor requests its role with this ID.
        if process.id == SUCCESSOR and time.monotonic() < self._started_at + RECONNECT_GRACE_S:
            return "gossip has just started, and the previous process may still reconnect"
        return ""

    def _dismiss(self, process_id: str, reason: str) -> None:
        self._streams[process_id].refusal = reason
        self._roster.mark_gone(process_id, ProcessState.STOPPED, reason)
        self._drop_stream(process_id, reason)

    def _publish(self) -> None:
        """Sends the list to all processes if it has changed."""
        if self._published != self._roster.version:
            self._published = self._roster.version
            message = ReportResponse(processes=self._roster.processes)
            self._own.publishers.update(message.processes)
            for stream in self._streams.values():
                stream.send(message)

    def _validated(self, process: NodeProcess, known_id: str) -> NodeProcess:
        roles = set(process.roles)
        if not roles or not roles <= set(ROLES) - {"gossip"} or len(roles) < len(process.roles):
            raise BadRequest("process.roles: expected the roles of a process without gossip", field="process.roles")
        if process.id in ("", self._own.id, *ROLES) or known_id not in ("", process.id):
            raise BadRequest("process.id: expected the ID of the caller", field="process.id")
        if process.state not in _REPORTABLE_STATES or not process.version or process.ByteSize() > MAX_DESCRIPTION_BYTES:
            raise BadRequest("process: expected a state, a version and a short description", field="process")
        if process.log_node_id and not ("consensus" in roles and is_uuid(process.log_node_id)):
            raise BadRequest("process.log_node_id: expected a UUID, and only from consensus", field="process.log_node_id")
        return process

    def _add_stream(self, process_id: str, stream: _Stream) -> None:
        if process_id in self._streams:
            self._drop_stream(process_id, "its connection was lost")
        self._streams[process_id] = stream
        processes = self.processes()
        stream.send(self._list_with_tokens())
        for order_id, order in self._orders.items():
            if order.is_streaming:
                self._forward(order_id, next(each for each in processes if each.id == process_id))

    def _list_with_tokens(self) -> ReportResponse:
        secrets = self._own.tokens.overriding if self._own.tokens is not None else {}
        tokens = [SetTokenRequest(type=slot, secret=secret) for slot, secret in secrets.items()]
        return ReportResponse(processes=self._roster.processes, tokens=tokens, token_changes=self._own.token_changes())

    def _drop_stream(self, process_id: str, reason: str) -> None:
        self._streams.pop(process_id).send(None)
        for order in self._orders.values():
            order.add_outcome(process_id, OrderOutcome(error=reason))

    async def _tick_forever(self) -> None:
        self._roster.report(self._own.describe())
        settled = None  # the state that was last announced
        while True:
            # "Unchecked" means that no local role has reported in time, so the node's check results cannot be trusted.
            state = (self._roster.version, self._roster.is_unchecked, self._roster.has_outdated_results, self._awaits_local)
            if state != settled:
                for process in self._roster.processes:
                    if process.id in self._streams and process.state == ProcessState.DOWN.value:
                        self._drop_stream(process.id, process.reason)
                    if process.id in self._streams and process.log_node_id and self._take_node_id is not None:
                        self._take_node_id(process.log_node_id)
                self._publish()
                self._hosts.follow(self._roster.processes)
                self._must_store.set()
                settled = state if await self._announce() else None
            # The roster counts each tick as one second, which matters only if there are other processes.
            await (next_beat(TICK_INTERVAL_S) if self._external_roles or len(self._roster.processes) > 1 else next_round())
            if time.monotonic() > self._refused_at + DUPLICATE_EXPIRY_S:
                troubles.clear("doubled")
            self._roster.report(self._own.describe())
            self._roster.tick()

    async def _announce(self) -> bool:
        """Updates the gossip tags. Returns False if the next tick must repeat this: after a failure, and while a process has a trouble."""
        running = [each for each in self._roster.processes if "local" in each.roles and ProcessState(each.state).is_up]
        is_stale = any(trouble.kind == "stale_views" for each in running for trouble in troubles_of(each))
        await self._isolation.update(asyncio.get_running_loop().time(), is_stale=is_stale)
        if any(map(self._isolation.follow, running)):
            self._must_store.set()
        is_final = not any(each.troubles for each in self._roster.processes)
        for pool in self._pools:
            try:
                await self._announce_in(pool)
            except RostraError:
                is_final = False
        return is_final

    async def _announce_in(self, pool: str) -> None:
        """Sets this node's tags in one pool.

        If they are too long, the role states are dropped first, and then troubles. The tags for down roles and hosts stay, because the
        servers depend on them.
        """
        troubles = [each for process in self._roster.processes for each in troubles_of(process)] if pool == LAN else []
        if pool == LAN and self._isolation.is_announced:
            troubles.append(Trouble(NO_SERVER))
        value = trouble_tag(troubles)
        states = self._role_states() if pool == LAN else {}
        while True:
            tags = self.first_tags[pool] | states | ({TROUBLE_TAG: value} if value else {})
            if tags == self._announced[pool]:
                return
            try:
                await self._gossip.set_tags(tags, _OWN_TAGS, pool)
                break
            except BadRequest:
                if states:
                    states = {}
                    continue
                if not value:
                    raise
                value = trouble_tag(troubles, len(value) - 1)
        announced, self._announced[pool] = self._announced[pool], tags
        if DOWN_TAG in tags and tags[DOWN_TAG] != announced.get(DOWN_TAG):
            advice = {"advice": LOST_LOCAL} if "local" in tags[DOWN_TAG] else {}
            log.warning("a role of this node is down", extra={"roles": tags[DOWN_TAG], **advice})

    def _role_states(self) -> dict[str, str]:
        """Returns a tag with the state of each role if consensus or the catalog is down, and otherwise no tag."""
        if not any(role in self._external_roles and self._roster.has_lost(role) for role in ("consensus", "catalog")):
            return {}
        roles = [RoleProcess(role, ProcessState(each.state)) for each in self._roster.processes for role in each.roles]
        return {ROLES_TAG: roles_tag(roles)}

    async def _keep_storing(self) -> None:
        """Updates the file. It is a separate task, so that a frozen disk does not delay the report of a lost role."""
        while True:
            await self._must_store.wait()
            self._must_store.clear()
            await self._locate_local()
            if not await self._store():
                await next_beat(TICK_INTERVAL_S)
                self._must_store.set()

    async def _locate_local(self) -> None:
        """Records whether a newly started local process shares the data directory."""
        for process in self._roster.processes:
            is_new = process.id in self._streams and process.id != self._local_id
            if is_new and "local" in process.roles and process.has_started and self._directory is not None:
                self._local_id = process.id
                self._local_key = (
                    BOOT_PREFIX + boot_id() if await on_disk((self._directory / "local.sock").is_socket) else self._address_key
                )

    async def _store(self) -> bool:
        """Writes the file if its content has changed, and returns whether it is now up to date."""
        expected: _Stored = {**self._roster.to_expect, **dict.fromkeys(self._latest.keys, True)}
        if self._local_key and "local" in expected:
            expected[self._local_key] = True
        if self._has_lost_directory and not self._knows_local:
            expected[FORGOTTEN_KEY] = True
        if self._isolation.has_unsent_failure:
            expected[UNSENT_KEY] = True
        if self._hosts.by_role:
            expected[HOSTS_KEY] = dict(self._hosts.by_role)
        if self._directory is not None and expected != self._stored:
            with contextlib.suppress(OSError):  # a full disk must not stop gossip
                await on_disk(replace_file, self._directory / FILE, msgspec.json.encode(expected))
                self._stored = expected
        return self._directory is None or expected == self._stored

    async def _keep_probing(self) -> None:
        """Periodically looks for roles that have not reported, but have left their socket behind."""
        while True:
            await next_beat(PROBE_INTERVAL_S)
            if self._directory is not None:
                for role in self._external_roles:
                    if not self._roster.is_reported(role) and await on_disk((self._directory / f"{role}.sock").is_socket):
                        self._roster.expect(role)


def _time_out(order: _Order) -> None:
    for process_id in tuple(order.pending):
        order.add_outcome(process_id, OrderOutcome(error=ORDER_TIMED_OUT))


def _read(file: Path) -> _Stored:
    """Reads the file. A corrupt file counts as empty, because the running processes will report again."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=_Stored)
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, msgspec.DecodeError) as error:
        advice = "check that all processes of this node are running: a process that is down now will not be reported as missing"
        log.warning("failed to read the node's process list", extra={"file": file, "reason": error, "advice": advice})
        return {}
