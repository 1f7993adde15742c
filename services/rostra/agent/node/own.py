"""This process as one of its node's processes: the description that it reports, and the execution of orders.

An *order* is a command that another process of the node sends through the gossip process, such as reload, stop or a request for metrics.
"""

import asyncio
import os
import socket
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

from rostra.agent.node.generations import Store
from rostra.agent.node.metrics import own_metrics
from rostra.agent.node.roster import MAX_DESCRIPTION_BYTES, listed_roles
from rostra.agent.process import Listener, Role
from rostra.common.hints import Publishers
from rostra.common.loop.time_slices import take_turn
from rostra.common.model.addresses import host_port
from rostra.common.model.dns_lookups import DnsLookups
from rostra.common.model.processes import ProcessState
from rostra.common.net.listening import UNIX
from rostra.common.telemetry import troubles
from rostra.common.telemetry.logs import LEVELS, tapped
from rostra.config import Settings
from rostra.config.addresses.machine import is_unspecified, this_machine
from rostra.errors import BadRequest, RostraError, Unsupported
from rostra.v1.agent_pb2 import ReloadResponse, StatGroup, StreamLogsRequest, StreamLogsResponse
from rostra.v1.processes_pb2 import DnsOutcome, NodeProcess, OrderOutcome, ProcessDisk, ProcessOrder, TokenChange
from rostra.version import VERSION
lazy from rostra.agent.tokens import AgentTokens
lazy from rostra.consensus.service.engine import Engine

STOP_DELAY_S: Final = 0.1
"""The delay before the process stops, so that the response to the stop request can still be sent."""
MAX_REASON_CHARACTERS: Final = 300
LINES_BATCH_SIZE: Final = 16
MAX_LINE_CHARACTERS: Final = 15_000
"""Longer log lines are truncated, so that a message stays below the listener's size limit."""

type Reload = Callable[[], Awaitable[tuple[Sequence[str], Sequence[str]]]]


class OwnProcess:
    """The state of this process that other processes can see or change. The builders of the services set many of its attributes.

    ``listener`` is the address of this process's unix socket, if it has one. ``tokens`` is None without the ``acl`` block.
    """

    def __init__(
        self,
        settings: Settings,
        listener: str,
        tokens: AgentTokens | None,
        *,
        reload: Reload,
        stop: Callable[[], None],
        publishers: Publishers | None = None,
    ) -> None:
        self.publishers = publishers or Publishers()
        """Tracks which process may publish each role's change counter. It also provides this process's random ID."""
        self.id = self.publishers.own_id
        self.roles = listed_roles(settings.roles.run, is_observer=settings.roles.observer)
        self.tokens = tokens
        self.started = asyncio.Event()
        """Set when all listeners are open."""
        self.metrics_address = ""
        """The metrics address, if this process listens there."""
        self.shared_metrics_address = ""
        """The metrics address, if this process found it in use, usually by another process of the node."""
        self.secrets_epoch: Callable[[], int] | None = None
        """Returns the generation number of the cluster secrets. Set only in a process that fetches them for its own directory."""
        self.waits_for = ""
        """Why the process is not usable yet although its roles are ready, or an empty string."""
        self.pinned_cluster: Callable[[], str] = str
        """Returns the only cluster ID that this process accepts, or an empty string for any."""
        self.has_unsent_failure: Callable[[], bool] = bool
        """Returns whether the local role has a failed check or a deregistration that the catalog lacks."""
        self.log_node_id = ""
        """The node ID, if this process has a Raft log."""
        self.stores: Mapping[str, Store] = {}
        """The generations of this process's data, by role. Empty in the gossip process."""
        self.engine: Engine | None = None
        self.leave_raft: Callable[[], Awaitable[bool]] | None = None
        """Removes the server from Raft, and returns whether it is still a member. Set only in the process with consensus."""
        self.elections: Sequence[Listener] = ()
        """The parts of this process that have election candidates."""
        self.link_failures = 0
        """How often the stream to the gossip process has failed."""
        self.gossip_heard_at_s = 0.0
        """The Unix time of the last message from the gossip process."""
        self.disk: ProcessDisk | None = None
        self.dns: DnsLookups | None = None
        """Resolves names. Set only in a process with the dns role."""
        self.parts: Sequence[Role] = ()
        self._services: Sequence[Role] = ()
        self._address = _own_address(settings, listener)
        self._addresses = settings.addresses
        self._host = socket.gethostname()
        self._reload = reload
        self._stop = stop
        self._drain_s: float | None = None
        """How long to keep serving after the gossip process exits. None unless the node is leaving."""

    def attach(self, services: Sequence[Role], parts: Sequence[Role]) -> None:
        """Sets what this process runs, once it is built. ``parts`` includes the services."""
        self._services, self.parts = services, parts

    def unready_parts(self) -> list[str]:
        return [part.name for part in self.parts if not part.ready]

    def stats(self) -> dict[str, dict[str, str]]:
        """Returns this process's figures for ``rostra info``."""
        groups: dict[str, dict[str, str]] = {}
        for part in self.parts:
            for group, numbers in part.stats().items():
                groups.setdefault(group, {}).update(numbers)
        return groups

    def describe(self) -> NodeProcess:
        waiting = [part.name for part in self._services if not part.ready] if self.started.is_set() else []
        reason = f"not ready: {', '.join(waiting)}" if waiting else "" if self.started.is_set() else "it is starting"
        reason = "; ".join(filter(None, (reason, self.waits_for[:MAX_REASON_CHARACTERS])))
        process = NodeProcess(
            id=self.id,
            name=self.roles[0],
            roles=self.roles,
            state=(ProcessState.WAITING if reason else ProcessState.RUNNING).value,
            reason=reason,
            version=VERSION,
            address=self._address,
            host=self._host,
            pid=os.getpid(),
            keeps_secrets=self.secrets_epoch is not None,
            secrets_epoch=self.secrets_epoch() if self.secrets_epoch is not None else 0,
            has_started=self.started.is_set(),
            metrics_address=self.metrics_address,
            shared_metrics_address=self.shared_metrics_address,
            disk=self.disk,
            advertise_address=self._addresses.advertise,
            advertise_wan_address=self._addresses.advertise_wan,
            pinned_cluster=self.pinned_cluster(),
            log_node_id=self.log_node_id,
            lacks_vote=self.started.is_set() and lacks_vote(self.engine),
            has_unsent_failure=self.has_unsent_failure(),
        )
        for each in troubles.active():
            process.troubles.add(kind=each.kind, about=each.about, details=each.details)
        if process.troubles and process.ByteSize() > MAX_DESCRIPTION_BYTES:  # gossip would refuse the report; the log has the details
            for listed in process.troubles:
                listed.about = listed.details = ""
        return process

    def token_changes(self) -> list[TokenChange]:
        return self.tokens.changes() if self.tokens is not None else []

    def merge_tokens(self, changes: Sequence[TokenChange]) -> bool:
        """Applies the token changes that another process knows. Returns whether any was new."""
        return bool(changes) and self.tokens is not None and self.tokens.merge(changes)

    @property
    def is_leaving(self) -> bool:
        """Whether this process has been notified that the node is leaving."""
        return self._drain_s is not None

    async def stop_elections(self) -> None:
        """Releases the locks of election candidates. A leave would invalidate their sessions, which causes a lock delay."""
        for elections in self.elections:
            await elections.stop()

    def on_gossip_lost(self) -> None:
        """Stops this process after the drain time, if the connection to gossip was lost because the node is leaving."""
        if self._drain_s is not None:
            asyncio.get_running_loop().call_later(self._drain_s, self._stop)

    async def outcomes(self, order: ProcessOrder) -> AsyncGenerator[OrderOutcome]:
        """Executes an order, and yields its outcome. Only an order for logs has more than one."""
        try:
            if order.HasField("logs"):
                async with aclosing(_logs(order.logs)) as outcomes:
                    async for outcome in outcomes:
                        yield outcome
            else:
                yield await self._outcome(order)
        except RostraError as error:
            yield OrderOutcome(error=str(error))

    async def _outcome(self, order: ProcessOrder) -> OrderOutcome:
        match order.WhichOneof("kind"):
            case "reload":
                await self.started.wait()
                applied, needs_restart = await self._reload()
                return OrderOutcome(reload=ReloadResponse(applied=applied, needs_restart=needs_restart))
            case "token" if self.tokens is not None:
                await self.tokens.follow(order.token.type, order.token.secret, order.token_version)
            case "token":
                if {"dns", "gateway"}.intersection(self.roles):
                    raise Unsupported("its configuration has no acl block")
            case "stats":
                await self.started.wait()
                return OrderOutcome(stats={group: StatGroup(values=values) for group, values in self.stats().items()})
            case "metrics":
                await take_turn("metrics of the process")
                return own_metrics(without_buckets=order.without_buckets)
            case "leave_raft":
                if self.leave_raft is not None:
                    await self.started.wait()
                    return OrderOutcome(stays_in_raft=await self.leave_raft())
            case "dns_name":
                if self.dns is not None:
                    await self.started.wait()
                    result = await self.dns.resolve(order.dns_name)
                    outcome = DnsOutcome(code=result.code, answered=result.answered, reason=result.reason, is_alias=result.is_alias)
                    return OrderOutcome(dns=outcome)
            case "leaving_ms":
                self._drain_s = order.leaving_ms / 1000
                await self.stop_elections()
            case "stop":
                asyncio.get_running_loop().call_later(STOP_DELAY_S, self._stop)
            case _:
                raise Unsupported("its version does not support this command")
        return OrderOutcome()


def lacks_vote(engine: Engine | None) -> bool:
    """Whether this is the consensus of a server that is not a voter."""
    return engine is not None and engine.state in ("learner", "unconfigured")


async def _logs(request: StreamLogsRequest) -> AsyncGenerator[OrderOutcome]:
    if request.level not in LEVELS:
        raise BadRequest(f"Unknown log level: {request.level}", field="level")
    has_lines = asyncio.Event()
    with tapped(request.level, as_json=request.json, notify=has_lines.set) as tap:
        while True:
            await has_lines.wait()
            has_lines.clear()
            lines, lost = tap.take()
            messages = [
                StreamLogsResponse(line=line[:MAX_LINE_CHARACTERS].encode(errors="replace").decode(), lost=0 if number else lost)
                for number, line in enumerate(lines)
            ]
            for first in range(0, len(messages), LINES_BATCH_SIZE):
                yield OrderOutcome(lines=messages[first : first + LINES_BATCH_SIZE])


def _own_address(settings: Settings, listener: str) -> str:
    """Returns where the process listens. A wildcard is replaced with the host's address, unless the host has several."""
    for_clients = _address_for_clients(settings)
    is_remote = any(not each.startswith("unix:") for each in settings.roles.gossip)
    address = settings.roles.grpc_addr or (for_clients if is_remote else listener) or listener or for_clients
    host, _, port = address.rpartition(":")
    if not address or address.startswith("unix:") or not is_unspecified(host.strip("[]")):
        return address
    found = [each.address for each in this_machine(reads_masks=False).private()]
    if settings.addresses.advertise in found:
        found = [settings.addresses.advertise]
    return host_port(found[0], int(port)) if len(found) == 1 else address


def _address_for_clients(settings: Settings) -> str:
    addresses, ports = settings.addresses, settings.ports
    listeners = [(addresses.http, ports.http), (addresses.https, ports.https)] if "gateway" in settings.roles.run else []
    listeners += [(addresses.dns, ports.dns)] if "dns" in settings.roles.run else []
    return next((host if host.startswith(UNIX) else host_port(host, port) for hosts, port in listeners if port > 0 for host in hosts), "")
