"""Bootstraps a new Raft cluster: with ``-bootstrap-expect N``, the servers agree on the first configuration before any of them has a log.

1. The servers wait until gossip shows N servers that expect N or have no ``-bootstrap-expect``, and none that belongs to a cluster.
2. Of those that expect N, the server with the lowest node ID proposes a configuration and the first index of the log. The configuration
   names every *store*, that is, every server together with the ID of its log on disk. The proposer collects a durable promise from each
   server, in order of node ID.
3. A server promises only one configuration. If it receives another proposal, it returns the promised one, and the proposer continues with
   that one.
4. The configuration is written only after all servers have promised it.

So two halves of a fleet that find each other late cannot start two clusters that share a server. If a proposer dies half-way, the next one
completes its proposal instead of contradicting it. docs/design/consensus.md#assumptions states the assumptions.

``common_level`` is the lowest *command level* (version of the command format) among the new members. A *joining dev agent* is a ``-dev``
server that was started with join addresses.
"""

import asyncio
import contextlib
import logging
import random
import threading
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from grpc import aio

from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.rpc.status import error_from_rpc, require_decoded
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.consensus.peers.peers import Peers, require_supported
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.raft.servers import Server, Servers
from rostra.consensus.raft.waiting import WaitLog
from rostra.consensus.service.convert import configuration_from_proto, configuration_to_proto, peer_from_proto
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Conflict, RostraError, Unavailable
from rostra.v1 import raft_pb2
from rostra.v1.consensus_pb2 import ConsensusServiceGetStatusResponse as Status
from rostra.v1.raft_pb2_grpc import RaftServiceStub

log = logging.getLogger("rostra.consensus")

RETRY_S: Final = 0.25
CALL_TIMEOUT_S: Final = 2.0
CLUSTER_SEARCH_S: Final = 2.0
"""How long a server that may start a single-server cluster first searches gossip for an existing cluster."""
WAS_ADMITTED: Final = "this server was admitted to an existing cluster, and starts no other"
"""The refusal of a server that has been a member of a secure cluster."""


class _StoredPromise(Configuration, frozen=True):
    """The content of the promise file. It can also be decoded as a ``Configuration``."""

    first_index: int = 1


class _TooFewServers(Conflict):
    """Gossip shows fewer servers than expected."""


class Promises:
    """This server's promise to take part in one bootstrap only. It is stored on disk if the server has a data directory."""

    def __init__(
        self,
        consensus: Consensus,
        directory: Path | None,
        expect: int,
        *,
        was_admitted: bool = False,
        remembered_cluster: Callable[[], str] = str,
    ) -> None:
        self._remembered_cluster = remembered_cluster
        self._was_admitted = was_admitted
        self._consensus = consensus
        self._path = directory / "bootstrap-promise" if directory is not None else None
        self._expect = expect
        self._promised, self.first_index = self._load()
        self._promising = threading.Lock()

    @property
    def promised(self) -> Configuration | None:
        """The promised configuration, if there is one."""
        return self._promised

    def require_new_server(self) -> None:
        """Raises ``Conflict`` if gossip remembers that this server has belonged to a cluster, which means that it has lost its log."""
        if cluster := self._remembered_cluster():
            raise Conflict(
                f"a server has lost the Raft log of cluster {cluster}, and will not bootstrap a new one: run rostra status on it"
            )

    def promise(self, configuration: Configuration | None, expect: int, first_index: int = 1) -> tuple[Configuration | None, str]:
        """Promises ``configuration``. Returns any conflicting earlier promise, and the reason for a refusal.

        An empty reason means that the promise is given, and durable. If ``configuration`` is None, only returns the earlier promise, if
        there is one. This method blocks on the disk, so call it in a thread.
        """
        with self._promising:
            return self._promise(configuration, expect, first_index)

    def _promise(self, configuration: Configuration | None, expect: int, first_index: int) -> tuple[Configuration | None, str]:
        core = self._consensus.core
        if core.cluster_id:
            return None, f"this server already belongs to cluster {core.cluster_id}"
        self.require_new_server()
        if self._was_admitted:
            return None, WAS_ADMITTED
        # A server without ``-bootstrap-expect`` accepts any bootstrap of two or more servers.
        if expect != self._expect and (self._expect or expect < 2):
            return None, f"this server expects {self._expect} servers, not {expect}"
        if configuration is None:
            return self._promised, ""
        if core.id not in configuration.voters:
            return None, f"the configuration does not include store {core.id.store_id} of node {core.id.node_id}"
        if self._promised is not None:
            is_same = (self._promised, self.first_index) == (configuration, first_index)
            return (None, "") if is_same else (self._promised, "this server has already accepted another bootstrap configuration")
        try:
            self._consensus.prepare_bootstrap(configuration, first_index)
            self._save(configuration, first_index)
        except OSError as error:
            return None, f"failed to store the bootstrap configuration: {error.strerror}"
        self.first_index, self._promised = first_index, configuration
        return None, ""

    def commit(self, configuration: Configuration, common_level: int = 0) -> None:
        """Starts the log with the promised configuration at the promised index, unless that was already done."""
        cluster_id = self._consensus.core.cluster_id
        if cluster_id == configuration.cluster_id:
            return
        if cluster_id or self._promised != configuration:
            raise Conflict("this server has not accepted this bootstrap configuration")
        self._consensus.bootstrap_as(configuration, common_level, first_index=self.first_index)

    def _load(self) -> tuple[Configuration | None, int]:
        if self._path is None or not self._path.exists():
            return None, 1
        stored = msgspec.msgpack.decode(self._path.read_bytes(), type=_StoredPromise)
        return Configuration(stored.cluster_id, stored.members, stored.level), stored.first_index

    def _save(self, configuration: Configuration, first_index: int) -> None:
        if self._path is not None:
            replace_file(
                self._path, _StoredPromise(configuration.cluster_id, configuration.members, configuration.level, first_index).encode()
            )


class Bootstrapper:
    """Brings a server without a log into its first cluster, and logs what the bootstrap is waiting for."""

    def __init__(
        self,
        *,
        consensus: Consensus,
        promises: Promises,
        peers: Peers,
        expect: int,
        first_index: int,
        own_address: str,
        servers: Servers,
        rng: random.Random,
    ) -> None:
        self._consensus = consensus
        self._promises = promises
        self._peers = peers
        self._expect = expect
        self._first_index = first_index
        self._own_address = own_address
        self._rng = rng
        self._servers = servers
        self._waiting = WaitLog(logging.INFO)

    @property
    def waiting_reason(self) -> str:
        """The most recently logged reason why the bootstrap is waiting."""
        return self._waiting.text

    async def run(self) -> None:
        """Runs until this server belongs to a cluster."""
        while not self._consensus.core.cluster_id:
            try:
                await self._attempt()
            except _TooFewServers as error:
                self._waiting.report(f"bootstrap is waiting for {error}")
            except RostraError as error:
                self._waiting.report(f"bootstrap is waiting: {error}")
            await asyncio.sleep(RETRY_S * self._rng.uniform(0.8, 1.2))

    async def start_alone_unless_cluster_exists(self, *, is_dev: bool = False) -> None:
        """Starts a single-server cluster, unless gossip soon shows a server that already has a cluster, as it does when this server has
        lost its disk.

        A dev agent ignores other joining dev agents that have no leader, because the voter that they lost may never return.
        """
        clock = asyncio.get_running_loop().time
        until = clock() + CLUSTER_SEARCH_S
        while not self._consensus.core.cluster_id:
            others = self._servers.others()
            try:
                statuses = await self._statuses([each for each in others if is_dev or not each.is_joining_dev])
                if is_dev:
                    relevant = {each: status for each, status in statuses.items() if status.leadership.leader or not each.is_joining_dev}
                    _refuse_second_cluster(relevant)
                elif member := next((server for server, status in statuses.items() if status.cluster_id), None):
                    about = {"server": member.name, "cluster": statuses[member].cluster_id}
                    log.warning("found an existing cluster: skipping bootstrap, and waiting to be added to it", extra=about)
                    await self.run()
                    return
                else:
                    await self._check_dev_agents()
                self._promises.require_new_server()
                await self._defer_to_lower_id([server for server, status in statuses.items() if not status.cluster_id])
            except RostraError as error:
                self._waiting.report(f"bootstrap is waiting: {error}")
                until = clock() + CLUSTER_SEARCH_S
            if not self._servers.is_current:  # the search counts only while gossip responds
                until = clock() + CLUSTER_SEARCH_S
            if clock() >= until and others == self._servers.others() and not self._consensus.core.cluster_id:
                await self.start_alone_now()
                return
            await asyncio.sleep(RETRY_S)

    async def start_alone_now(self) -> None:
        """Starts a single-server cluster immediately. Raises ``StorageFull``."""
        own = Member(self._consensus.core.id, Suffrage.VOTER, self._peers.identity.name, self._own_address)
        configuration = Configuration(str(uuid.uuid4()), (own,))
        if self._first_index > 1:
            try:
                await on_disk(self._consensus.prepare_bootstrap, configuration, self._first_index)
            except OSError as error:
                raise StorageFull(f"failed to create the Raft log: {error.strerror}") from None
        if not self._consensus.core.cluster_id:  # a cluster may have added it meanwhile
            self._consensus.bootstrap_as(configuration, first_index=self._first_index)
            log.info("cluster bootstrapped", extra={"cluster": configuration.cluster_id, "first_index": self._first_index})

    async def _defer_to_lower_id(self, empty: Sequence[Server]) -> None:
        """Raises ``Conflict`` if one of the servers in ``empty``, which have no cluster, may also start a cluster alone, and has a lower
        node ID."""
        for server in empty:
            if server.node_id < self._consensus.core.id.node_id:
                refusal = (await self._request_promise(server.address, server.node_id, None)).reason
                if not refusal or (await self._peers.get_status_at(server.address)).cluster_id:  # it may have started one just now
                    raise Conflict(f"server {server.name} bootstraps the cluster, because it has a lower node ID")

    async def _check_dev_agents(self) -> None:
        """Raises ``Conflict`` if a joining dev agent follows a leader that is not a joining dev agent itself. Otherwise such agents do not
        delay a bootstrap, because they abandon their cluster for the new one (``dev_merge``)."""
        agents = [each for each in self._servers.others() if each.is_joining_dev]
        ignored = {"", *(each.name for each in agents)}
        with contextlib.suppress(Unavailable):
            statuses = await self._statuses(agents)
            _refuse_second_cluster({each: status for each, status in statuses.items() if status.leadership.leader not in ignored})

    async def _statuses(self, servers: Sequence[Server]) -> dict[Server, Status]:
        """Returns the status of each server that responds.

        Raises ``Unavailable`` if a server does not respond and no other one has a cluster, because the silent server may have one. A
        response from a different node at the same address counts only if it shows a cluster: gossip still lists a re-created server under
        its old ID.
        """
        statuses: dict[Server, Status] = {}
        failures: list[str] = []

        async def fetch_status(server: Server) -> None:
            try:
                status = await self._peers.get_status_at(server.address)
                if status.id.node_id != server.node_id and not status.cluster_id:
                    raise Unavailable(f"the address now belongs to node {status.id.node_id}, not to {server.node_id}")
                statuses[server] = status
            except RostraError as error:
                failures.append(f"server {server.name} is not responding at {server.address}: {error}")

        await asyncio.gather(*map(fetch_status, servers))
        if failures and not any(status.cluster_id for status in statuses.values()):
            raise Unavailable(min(failures))
        return dict(sorted(statuses.items()))

    async def _attempt(self) -> None:
        """Makes one attempt. Raises a ``RostraError`` that says what is missing."""
        store, others = self._consensus.core.id, [each for each in self._servers.others() if not each.is_joining_dev]
        if await self._complete_promise(others):
            return
        self._promises.require_new_server()
        own = Server(store.node_id, self._peers.identity.name, self._own_address, self._expect)
        servers = sorted([own, *others])
        founders = _choose_founders(own, servers)
        _check_proposer(own, founders)  # checked before the status calls, since gossip alone decides it
        statuses = await self._statuses(others)
        _refuse_second_cluster(statuses)
        await self._check_dev_agents()
        stores = {server: PeerId(server.node_id, status.id.store_id) for server, status in statuses.items()} | {own: store}
        levels = {stores[server]: status.command_level for server, status in statuses.items()} | {store: self._consensus.command_level}
        eligible = [each for each in servers if each.expect in (self._expect, 0)]
        for server in eligible:
            if server != own:
                require_supported(f"server {server.name}", statuses[server])
        members = tuple(Member(stores[each], Suffrage.VOTER, each.name, each.address) for each in founders)
        await self._propose(Configuration(str(uuid.uuid4()), members), {stores[each]: each for each in eligible}, levels)

    async def _complete_promise(self, others: Sequence[Server]) -> bool:
        """Writes the promised configuration if another server has written it, which proves that all have promised it. The proposer may
        have failed before it notified a majority, and then no leader could be elected to notify the rest."""
        promised = self._promises.promised
        if promised is None or self._consensus.core.id not in promised.voters:
            return False
        if all(status.cluster_id != promised.cluster_id for status in (await self._statuses(others)).values()):
            return False
        self._promises.commit(promised)
        return True

    async def _propose(self, configuration: Configuration, servers: Mapping[PeerId, Server], levels: Mapping[PeerId, int]) -> None:
        """Collects the promises for a configuration, and has its servers write it.

        An earlier, interrupted proposal takes precedence over ``configuration``, even one without this server. All proposers collect
        promises in the same order, so one of several concurrent proposals can always be completed.
        """
        configuration, first_index = await self._find_earlier_promise(servers, configuration) or (configuration, 0)
        if missing := [member.node_name for member in configuration.members if member.id not in servers]:
            raise Conflict(
                f"an interrupted bootstrap needs {', '.join(missing)}. If that data directory is lost and there never was a leader, "
                "restart all servers without the file consensus/bootstrap-promise"
            )
        common_level = min(levels[peer] for peer in configuration.by_id)
        first_index = first_index or self._first_index
        own = self._consensus.core.id
        for peer in sorted(configuration.by_id):
            if peer == own:
                _, reason = await on_disk(self._promises.promise, configuration, self._expect, first_index)
            else:
                response = await self._request_promise(servers[peer].address, peer.node_id, configuration, first_index)
                reason = "" if response.promised else response.reason or "the server did not accept the bootstrap configuration"
            if reason:
                raise Conflict(f"{servers[peer].address}: {reason}")
        if own in configuration.voters:
            self._promises.commit(configuration, common_level)
        about = {"cluster": configuration.cluster_id, "servers": len(configuration.members), "first_index": first_index}
        log.info("cluster bootstrapped", extra=about)
        for peer in configuration.by_id:
            if peer != own:
                await self._commit(servers[peer].address, peer.node_id, configuration, common_level)

    async def _find_earlier_promise(self, servers: Mapping[PeerId, Server], wanted: Configuration) -> tuple[Configuration, int] | None:
        """Returns a promised configuration that no promise of its members contradicts, and its first index; None if there are no promises.
        Raises ``Conflict`` if a server refuses to take part, or if all promised configurations are contradicted."""
        promises: dict[PeerId, tuple[Configuration, int]] = {}
        for peer, server in servers.items():
            if peer == self._consensus.core.id:
                if self._promises.promised is not None:
                    promises[peer] = self._promises.promised, self._promises.first_index
                continue
            response = await self._request_promise(server.address, server.node_id, None)
            if response.HasField("store") and peer_from_proto(response.store) != peer:
                raise Conflict(f"server {server.name} at {server.address} has just been re-created")
            if response.reason == WAS_ADMITTED and peer not in wanted.voters:
                continue
            if response.reason:
                raise Conflict(f"{server.address}: {response.reason}")
            if response.HasField("earlier"):
                promises[peer] = configuration_from_proto(response.earlier), response.earlier_first_index or 1
        conflicts = []
        for configuration, first_index in promises.values():
            rival = next((peer for peer, (other, _) in promises.items() if peer in configuration.voters and other != configuration), None)
            if rival is None:
                return configuration, first_index
            other_id = promises[rival][0].cluster_id
            conflicts.append(
                f"{servers[rival].address} has agreed to bootstrap cluster {other_id}, but another server has agreed to cluster "
                f"{configuration.cluster_id}"
            )
        if conflicts:
            raise Conflict(conflicts[0])
        return None

    async def _request_promise(
        self, address: str, node_id: str, configuration: Configuration | None, first_index: int = 1
    ) -> raft_pb2.PromiseBootstrapResponse:
        """Requests a server's promise for ``configuration``. If that is None, only queries what the server has already promised."""
        request = raft_pb2.PromiseBootstrapRequest(
            hello=self._peers.hello(),
            configuration=None if configuration is None else configuration_to_proto(configuration),
            expect=self._expect,
            first_index=first_index,
        )
        async with self._peers.with_ticket(self._peers.connector.connect(address), node_id) as channel:
            try:
                return require_decoded(await RaftServiceStub(channel).PromiseBootstrap(request, timeout=CALL_TIMEOUT_S))
            except aio.AioRpcError as error:
                raise error_from_rpc(error) from None

    async def _commit(self, address: str, node_id: str, configuration: Configuration, common_level: int) -> None:
        """Instructs a server to write the configuration. If this fails, the server learns the cluster from the others."""
        request = raft_pb2.CommitBootstrapRequest(
            hello=self._peers.hello(), configuration=configuration_to_proto(configuration), common_level=common_level
        )
        async with self._peers.with_ticket(self._peers.connector.connect(address), node_id) as channel:
            try:
                await RaftServiceStub(channel).CommitBootstrap(request, timeout=CALL_TIMEOUT_S)
            except aio.AioRpcError as error:
                log.info("failed to notify a server of the bootstrap", extra={"server": address, "reason": error.details()})


def _choose_founders(own: Server, servers: Sequence[Server]) -> Sequence[Server]:
    """Returns the servers of a first configuration, according to gossip. Servers without ``-bootstrap-expect`` are included only if they
    are needed, and if the others agree on the number. Raises ``Conflict`` if ``own`` cannot propose."""
    numbers = {each.expect for each in servers if each.expect}
    if own.expect > 1:
        expecting = [each for each in servers if each.expect == own.expect]
        if len(expecting) >= own.expect:
            return expecting
        if len(numbers) == 1 and len(servers) >= own.expect:
            return servers
    if member := next((each for each in servers if each.cluster), None):
        raise _in_cluster_error(member, member.cluster)
    if own.expect == 1:
        raise Conflict("this server found an existing cluster, but has not been added to it yet")
    if not numbers:
        raise Conflict(f"no known server has a cluster or can start one ({_names(servers)}): check -retry-join and -bootstrap-expect")
    if len(numbers) > 1:
        values = ", ".join(f"{each.name} has {each.expect}" for each in servers if each.expect)
        raise Conflict(f"the servers disagree on -bootstrap-expect: {values}")
    if len(servers) < max(numbers):
        raise _TooFewServers(
            f"{max(numbers) - len(servers)} more servers: found {len(servers)} of {max(numbers)} servers: {_names(servers)}"
        )
    raise _other_proposer_error(min(each for each in servers if each.expect))


def _check_proposer(own: Server, servers: Sequence[Server]) -> None:
    """Raises ``Conflict`` unless ``own`` is the proposer: the server with the lowest node ID among those with ``-bootstrap-expect``."""
    proposer = min((each for each in servers if each.expect), default=own)
    if proposer != own:
        member = next((each for each in servers if each.cluster), None)
        raise _other_proposer_error(proposer) if member is None else _in_cluster_error(member, member.cluster)


def _refuse_second_cluster(statuses: Mapping[Server, Status]) -> None:
    for server, status in statuses.items():
        if status.cluster_id:
            raise _in_cluster_error(server, status.cluster_id)


def _in_cluster_error(server: Server, cluster: str) -> Conflict:
    return Conflict(f"server {server.name} belongs to cluster {cluster}, whose leader must add this server")


def _other_proposer_error(server: Server) -> Conflict:
    return Conflict(f"server {server.name} must bootstrap the cluster; see its log")


def _names(servers: Sequence[Server]) -> str:
    return ", ".join(sorted(each.name for each in servers))
