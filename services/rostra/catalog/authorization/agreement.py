"""Protects a cluster in which one catalog has access control off by mistake (docs/design/access-control.md).

Such a catalog would show every record to any caller, and propose any write. It is therefore closed, meaning that it refuses all requests,
while another server or the gossip role of its own node enforces access control.

To learn their access modes, the catalog keeps an idle Write stream to each server in the Raft configuration. The server's first message on
that stream carries its mode (ACLs on, off or report-only), and the stream closes when that server restarts. The mode that an incoming
caller claims is ignored.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

from msgspec import Struct

from rostra.catalog.driver.configurations import Configurations
from rostra.catalog.federation.datacenters import ConnectToServer
from rostra.common.access.modes import AccessMode, disagreement
from rostra.common.loop.beats import until_beat_s
from rostra.common.model.identity import Identity
from rostra.common.role_clients.catalog_stream import CatalogStreamClient
from rostra.common.role_clients.consensus import Configuration, ConsensusClient, RaftMember
from rostra.errors import NotServed, RostraError

log = logging.getLogger("rostra.catalog")

INTERVAL_S: Final = 1.0
RETRY_S: Final = 0.25
"""Delay before a server is queried again."""


class PeerServer(Struct):
    """Another server of the cluster."""

    member: RaftMember
    mode: AccessMode | None = None
    """The access mode that the server last reported, which still counts while it is down. None if it has never responded."""
    was_queried: bool = False
    """Whether at least one attempt to query the server has succeeded or failed."""
    is_up: bool = False


class AgreementHooks(Struct, frozen=True, kw_only=True):
    """The callbacks through which ``ServerAgreement`` reads and controls its catalog."""

    has_records: Callable[[], bool]
    """Returns whether ACL records exist, which means that access control has been on in this cluster."""
    node_enforces: Callable[[], bool]
    """Returns whether the gossip role of this node has access control on."""
    is_leader: Callable[[], bool]
    close: Callable[[str], None]
    """Called with the reason why all requests must be refused, or with an empty string when they may be served again."""
    configurations: Configurations | None = None
    """The Raft configuration as consensus last reported it, which saves a call."""


class ServerAgreement:
    """Tracks the access modes of the other servers. Runs only in a catalog that has access control off.

    An ``observer``, an extra catalog that only follows the log, also queries the server of its own node.
    """

    def __init__(
        self, identity: Identity, consensus: ConsensusClient, connect: ConnectToServer, hooks: AgreementHooks, *, observer: bool = False
    ) -> None:
        self._identity = identity
        self._consensus = consensus
        self._connect = connect
        self._hooks = hooks
        self._observer = observer
        self._servers: dict[str, PeerServer] = {}
        self._queried_all = asyncio.Event()
        self._wake = asyncio.Event()
        self._has_configuration = False
        self._is_alone = False
        """Whether no other server votes. False while this server is still joining, because it cannot know that yet."""
        self._is_confirmed_off = False
        """Whether the other servers have confirmed that access control is off, so that the ACL records are no longer in use."""
        self._refusal = ""

    async def wait_until_queried(self, timeout_s: float) -> None:
        """Waits until every other server has been queried once since the start. Raises ``NotServed`` on timeout."""
        try:
            async with asyncio.timeout(timeout_s):
                await self._queried_all.wait()
        except TimeoutError:
            raise NotServed(self._undecided_message) from None

    def decide(self) -> None:
        """Closes or opens the catalog. Call it after ACL records have changed, before any data is sent."""
        if self._has_configuration and all(server.was_queried for server in self._servers.values()):
            self._queried_all.set()
            self._is_confirmed_off |= self._is_alone or any(server.mode is not None for server in self._servers.values())
        refusal = self._find_refusal()
        if refusal != self._refusal:
            self._refusal = refusal
            self._hooks.close(refusal)
            self._wake.set()

    def _find_refusal(self) -> str:
        own = f"catalog of node {self._identity.name}"
        if self._hooks.node_enforces():
            return disagreement(own, f"gossip of node {self._identity.name}")
        for server in self._enforcing():
            return disagreement(own, f"catalog of node {server.member.node_name or server.member.address}")
        return self._undecided_message if self._hooks.has_records() and not self._is_confirmed_off else ""

    @property
    def _undecided_message(self) -> str:
        return (
            f"the catalog of node {self._identity.name} has no acl block, and no other server has confirmed yet that access control is off"
        )

    def _enforcing(self) -> list[PeerServer]:
        return [server for server in self._servers.values() if server.mode is AccessMode.ON]

    async def run(self) -> None:
        """Runs until cancelled."""
        following: dict[str, asyncio.Task[None]] = {}
        logged = ""
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._wake.clear()
                with contextlib.suppress(RostraError):  # the driver also depends on consensus, and logs the reason
                    has_joined = self._hooks.is_leader() or self._hooks.has_records()
                    # ``_is_alone`` needs a configuration that was read after ``has_joined``. Until access control is confirmed to be off,
                    # therefore query consensus directly instead of using its last report.
                    reports = self._hooks.configurations if self._is_confirmed_off and not self._refusal else None
                    configuration = await (reports or self._consensus).get_configuration(timeout_s=INTERVAL_S)
                    self._update_servers(configuration, has_joined=has_joined)
                    await self._hand_over(configuration)
                for address in following.keys() - self._servers.keys():
                    following.pop(address).cancel()
                for address in self._servers.keys() - following.keys():
                    following[address] = tasks.create_task(self._follow(self._servers[address]), name="catalog: mode of a server")
                self.decide()
                if self._refusal != logged and self._queried_all.is_set():
                    logged = self._refusal
                    if logged:
                        log.error("catalog is refusing all requests", extra={"reason": logged})
                    else:
                        log.info("catalog is serving requests again")
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(until_beat_s(INTERVAL_S if self._has_configuration else RETRY_S)):
                        await self._wake.wait()

    def _update_servers(self, configuration: Configuration, *, has_joined: bool) -> None:
        others = {each.address: each for each in configuration.members if self._observer or each.node_id != self._identity.id}
        self._servers = {address: self._servers.get(address) or PeerServer(member) for address, member in others.items()}
        for address, member in others.items():
            self._servers[address].member = member
        self._has_configuration = True
        self._is_alone = has_joined and bool(configuration.members) and not any(each.voter for each in others.values())

    async def _hand_over(self, configuration: Configuration) -> None:
        """Transfers leadership to a server that enforces access control.

        A leader that refuses all requests would let every session expire, because it also refuses renewals.
        """
        successor = next((each.member for each in self._enforcing() if each.member.voter and each.is_up), None)
        if successor is not None and not self._observer and self._hooks.is_leader():
            log.warning("catalog has no acl block, transferring leadership")
            # etcd chooses the successor itself
            await self._consensus.transfer_leadership("" if configuration.engine else successor.node_id)

    async def _follow(self, server: PeerServer) -> None:
        while True:
            with contextlib.suppress(RostraError):
                async with self._connect(server.member.address, self._identity.datacenter) as channel:
                    while True:
                        await self._listen(server, CatalogStreamClient(channel, self._identity, "catalog", access=AccessMode.OFF))
                        self._mark_queried(server)
                        await asyncio.sleep(RETRY_S)
            self._mark_queried(server)
            await asyncio.sleep(INTERVAL_S)

    async def _listen(self, server: PeerServer, client: CatalogStreamClient) -> None:
        """Records the server's access mode, and returns when the stream to it closes."""
        with contextlib.suppress(RostraError):
            async with client.write() as stream:
                server.mode, server.is_up = stream.access, True
                self._mark_queried(server)
                await stream.receive()
        server.is_up = False

    def _mark_queried(self, server: PeerServer) -> None:
        server.was_queried = True
        self.decide()
