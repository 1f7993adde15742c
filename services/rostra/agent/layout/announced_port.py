"""Checks that a server is reachable at the address that it announces.

The server periodically reads from its own catalog through that address, as another node would. A failure shows a wrong ``-advertise``,
``-bind`` or ``-catalog``. It matters most when consensus runs on another host than gossip, which announces the address.

A leader remains leader if its catalog runs, but its server port cannot forward requests to that catalog. Writes continue, but other servers
cannot query its catalog, for example for server health. Every node reports ``unreachable``.
"""

import asyncio
import contextlib
import socket
from typing import Final

import grpc
from grpc import aio

from rostra.agent.context import ProcessContext
from rostra.agent.node.node import Node
from rostra.common.listener.closed_connections import has_open_connections
from rostra.common.loop.beats import next_beat
from rostra.common.model.addresses import host_port, same_host
from rostra.common.model.lag import Lag
from rostra.common.model.processes import ProcessState
from rostra.common.model.servers import is_server, server_address
from rostra.common.part import Part
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.health import is_only_busy
from rostra.common.rpc.targets import UNIX
from rostra.config.addresses.machine import is_unspecified
from rostra.config.network import announced_host
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.stalls import ANNOUNCED_PORT
from rostra.errors import FOR_CLIENTS, RostraError
from rostra.v1.catalog_stream_pb2 import GetBarrierRequest
from rostra.v1.catalog_stream_pb2_grpc import CatalogStreamServiceStub

READ_INTERVAL_S: Final = 6.0
"""The interval between reads while they succeed, which is every third round of the housekeeping timer."""
RETRY_DELAY_S: Final = 0.5
RESPONSE_TIMEOUT_S: Final = 3.0
FORWARDING_GRACE_S: Final = 5.0
"""How long after startup a port forward from gossip's address to this process may take to work."""


class AnnouncedPort(Part):
    """Runs the reads, in the process that has consensus.

    It must start before the stream on which this process reports to the gossip process (``Link``), because gossip announces this host as
    soon as it is reported.
    """

    name = "announced port"

    def __init__(self, process: ProcessContext, node: Node, engine: Engine) -> None:
        self._node = node
        self._process = process
        self._engine = engine
        self._settings = process.settings
        self._identity = process.identity
        self._gossip = process.gossip()
        self._host = announced_host(self._settings, self._identity)
        self._own_address = host_port(self._host, self._settings.ports.server)
        self._announced = self._own_address
        """The address that gossip announces for the server port."""
        self._channels: dict[str, aio.Channel] = {}
        self._lag: Lag | None = None
        self._overload: Lag | None = None
        self._has_read = False
        """Whether a read has ever succeeded."""
        self._is_on_other_host = not _listens_at(self._settings.addresses.bind, self._identity.address)
        """Whether this process does not listen at gossip's address, and so is reachable there only through a port forward."""
        has_remote_gossip = any(not each.startswith(UNIX) for each in self._settings.roles.gossip)
        self._lacks_advertise = self._is_on_other_host and has_remote_gossip and not self._settings.addresses.advertise

    def lag(self) -> Lag | None:
        """Returns since when the reads have been failing, or None. ``rostra.agent.vitals`` reports it."""
        return self._lag

    def overload(self) -> Lag | None:
        """Returns since when the reads have been timing out although every process on their path accepts connections, or None.

        That does not make the server unfit to lead, because the load would follow the leadership.
        """
        return self._overload

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        started_at = clock()
        while True:
            await self._follow_gossip()
            fault = await self._try_read()
            if fault and clock() - started_at >= FORWARDING_GRACE_S:
                self._refuse_missing_advertise(fault)
            self._has_read |= not fault
            if fault and self._is_catalog_expected():
                self._lag = Lag(clock() if self._lag is None else self._lag.since, f"{fault}.")
            else:
                self._lag = None
            # Consensus uses these faults to decide whether this server is fit to lead.
            self._engine.state_machines.link_faults[self.name] = {} if self._lag is None else {ANNOUNCED_PORT: None}
            is_waiting = self._lag is not None and not self._has_read
            self._node.own.waits_for = f"no read through its announced port has succeeded. {fault}" if is_waiting else ""
            await next_beat(RETRY_DELAY_S if fault or self._overload or self._is_moving() else READ_INTERVAL_S)

    async def stop(self) -> None:
        while self._channels:
            await self._channels.popitem()[1].close()

    async def _follow_gossip(self) -> None:
        """Updates the address that gossip announces for this server. While gossip is down, the other nodes also keep the last one."""
        with contextlib.suppress(RostraError):
            members, _ = await self._gossip.list_members(timeout_s=RESPONSE_TIMEOUT_S, name=self._identity.name)
            for member in members:
                if member.name == self._identity.name and is_server(member.tags, self._identity.datacenter):
                    self._announced = server_address(member)

    async def _try_read(self) -> str:
        """Reads once. Returns an empty string on success, and otherwise the reason for the failure and the flag to check."""
        wiring, address = self._process.wiring, self._announced
        if not self._identity.server:
            return "Gossip announces this node as a client: start it with -server"
        if address not in self._channels:
            await self.stop()
            self._channels[address] = wiring.connector.connect(address)
        started_at = asyncio.get_running_loop().time()
        error = await _read_error(self._channels[address])
        path = (address,) if wiring.is_here("catalog") else (address, *wiring.addresses("catalog")[:1])
        is_busy = await is_only_busy(error, wiring.connector.connect, *path)
        self._overload = (self._overload or Lag(started_at)) if is_busy else None
        if is_busy or not error:
            return ""
        if self._channels[address].get_state() is not grpc.ChannelConnectivity.READY and not await self._do_others_connect():
            if address.rpartition(":")[2] != str(self._settings.ports.server):
                return f"{error}: start gossip and consensus with the same -server-port"
            return f"{error}: {'give consensus -advertise with its own address' if self._lacks_advertise else 'check -advertise and -bind'}"
        if catalog_error := await _read_error(wiring.channel("catalog")):
            return f"{address} cannot reach a catalog ({catalog_error}): check -catalog of consensus, and -grpc-addr of the catalog"
        return f"{address}: {error}" if self._channels[address].get_state() is grpc.ChannelConnectivity.READY else ""

    async def _do_others_connect(self) -> bool:
        """Whether a server behind NAT has connections from other machines.

        Such a server often cannot reach its own external address, but these connections show that the port works.
        """
        bind = self._settings.addresses.bind
        if self._lacks_advertise or _listens_at(bind, self._host):
            return False
        try:
            return await asyncio.to_thread(has_open_connections, self._settings.ports.server, bind)
        except OSError:
            return False

    def _is_catalog_expected(self) -> bool:
        """Whether a catalog should be running. False if the node's process list shows none, because that list then explains the failure."""
        catalogs = [each for each in self._node.listed() if "catalog" in each.roles]
        exited_states = (ProcessState.DOWN.value, ProcessState.STOPPED.value)
        return not catalogs or any(each.has_started and each.state not in exited_states for each in catalogs)

    def _is_moving(self) -> bool:
        """Whether this process runs on another host than gossip, and the Raft configuration does not have that address yet."""
        if not self._is_on_other_host or self._host == self._identity.address:
            return False
        member = self._engine.view.configuration.by_id.get(self._engine.view.id)
        return member is None or member.address != self._own_address

    def _refuse_missing_advertise(self, fault: str) -> None:
        """Raises ``RostraError`` if the server can never join a cluster, because it lacks ``-advertise``.

        A server that has a cluster, or bootstraps one alone, keeps running, because it can still serve its own node.
        """
        needs_others = not self._engine.view.cluster_id and self._settings.server.voters_expected != 1
        is_refused = fault.startswith(f"{self._announced} cannot be reached: Connection refused")
        if self._lacks_advertise and needs_others and is_refused:
            raise RostraError(
                f"-advertise is missing: the server port is announced at the address of gossip, {self._announced}, but nothing is "
                "listening there. On consensus, set -advertise to its own address"
            )


async def _read_error(channel: aio.Channel) -> str:
    """Requests a read barrier from the catalog, as an agent does for a default read. Returns the error, or an empty string.

    That call needs neither a token nor a leader, and neither the rate limits nor the audit log count it.
    """
    try:
        await response_of(CatalogStreamServiceStub(channel).GetBarrier(GetBarrierRequest(), timeout=RESPONSE_TIMEOUT_S))
    except RostraError as error:
        return str(error).removeprefix(FOR_CLIENTS) or "no response"
    return ""


def _listens_at(bind: str, host: str) -> bool:
    if not is_unspecified(bind):
        return same_host(bind, host)
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
    except OSError:
        return False
    return True
