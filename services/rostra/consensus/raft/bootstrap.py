"""The first configuration of a cluster of several servers (``-bootstrap-expect N``). They agree on it before any of them has a log.

1. Every server waits until gossip shows N servers that expect N.
2. The server with the lowest node ID proposes a configuration that names every store, and the first index of the log. It collects
   a durable promise from each server.
3. A server promises only one configuration. If it is asked for another one, it returns the promised one, and the proposer continues with
   that one.
4. The configuration is written only after all servers have promised it.

So two halves of a fleet that find each other late cannot start two clusters that share a server. If a proposer dies half-way, the next one
completes its proposal instead of contradicting it.
"""

from __future__ import annotations

import asyncio
import logging
import random
import threading
import uuid
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
from grpc import aio

from rostra.common.disk_threads import on_disk
from rostra.common.durable import replace_file
from rostra.common.rpc.status import error_from_rpc, readable
from rostra.consensus.core.configuration import Configuration
from rostra.consensus.core.model import Member, PeerId, Suffrage
from rostra.consensus.peers.peers import Peers
from rostra.consensus.raft.driver import Consensus
from rostra.consensus.raft.servers import Servers
from rostra.consensus.service.convert import configuration_from_proto, configuration_to_proto
from rostra.consensus.storage.storage import StorageFull
from rostra.errors import Conflict, RostraError
from rostra.v1 import raft_pb2
from rostra.v1.raft_pb2_grpc import RaftServiceStub

log = logging.getLogger("rostra.consensus")

RETRY_S: Final = 0.25
CALL_TIMEOUT_S: Final = 2.0
LOOK_S: Final = 2.0
"""How long a server that may start a cluster alone looks for an existing one at its addresses to join."""
FIRST_INDEX_LEVEL: Final = 6
"""A server of a lower level begins its log at 1, whatever it was asked to promise."""


class _Stored(Configuration, frozen=True):
    """The file of a promise. It can also be read as a configuration."""

    first_index: int = 1


class Promises:
    """The promise of this server. It is on disk if the server has a data folder."""

    def __init__(self, consensus: Consensus, folder: Path | None, expect: int) -> None:
        self._consensus = consensus
        self._path = folder / "bootstrap-promise" if folder is not None else None
        self._expect = expect
        self._promised, self.first_index = self._load()
        self._promising = threading.Lock()

    @property
    def promised(self) -> Configuration | None:
        """The promised configuration, if there is one."""
        return self._promised

    def promise(self, configuration: Configuration | None, expect: int, first_index: int = 1) -> tuple[Configuration | None, str]:
        """Returns an earlier promise, and the reason for a refusal. An empty reason means that the promise is given, and durable. Without a
        configuration it only returns the earlier promise, if there is one. Call it in a thread."""
        with self._promising:
            return self._promise(configuration, expect, first_index)

    def _promise(self, configuration: Configuration | None, expect: int, first_index: int) -> tuple[Configuration | None, str]:
        core = self._consensus.core
        if core.cluster_id:
            return None, f"this server belongs to cluster {core.cluster_id} already"
        if expect != self._expect:
            return None, f"this server expects {self._expect} servers, not {expect}"
        if configuration is None:
            return self._promised, ""
        if core.id not in configuration.voters:
            return None, f"the configuration does not name store {core.id.store_id} of node {core.id.node_id}"
        if self._promised is not None:
            is_same = (self._promised, self.first_index) == (configuration, first_index)
            return (None, "") if is_same else (self._promised, "another configuration has been promised")
        try:
            self._consensus.prepare_bootstrap(configuration, first_index)
            self._save(configuration, first_index)
        except OSError as error:
            return None, f"this server cannot store its promise: {error.strerror}"
        self.first_index, self._promised = first_index, configuration
        return None, ""

    def commit(self, configuration: Configuration, common_level: int = 0) -> None:
        """Begins the log with the configuration, at the promised index, unless it has begun already."""
        cluster_id = self._consensus.core.cluster_id
        if cluster_id == configuration.cluster_id:
            return
        if cluster_id or self._promised != configuration:
            raise Conflict("this is not the configuration that this server promised")
        self._consensus.bootstrap_as(configuration, common_level, first_index=self.first_index)

    def _load(self) -> tuple[Configuration | None, int]:
        if self._path is None or not self._path.exists():
            return None, 1
        stored = msgspec.msgpack.decode(self._path.read_bytes(), type=_Stored)
        return Configuration(stored.cluster_id, stored.members, stored.level), stored.first_index

    def _save(self, configuration: Configuration, first_index: int) -> None:
        if self._path is not None:
            replace_file(self._path, _Stored(configuration.cluster_id, configuration.members, configuration.level, first_index).encode())


class Bootstrapper:
    """Starts the cluster when every expected server is there, if this server has the lowest node ID."""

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
        self._logged = ""

    async def run(self) -> None:
        """Runs until this server belongs to a cluster."""
        while not self._consensus.core.cluster_id:
            try:
                await self._try()
            except RostraError as error:
                self._log(f"bootstrap is waiting: {error}")
            await asyncio.sleep(RETRY_S * self._rng.uniform(0.8, 1.2))

    async def start_alone(self) -> None:
        """Starts a cluster of this server alone, unless gossip soon shows a server that has one. That is the case if this server has lost
        its disk."""
        until = asyncio.get_running_loop().time() + LOOK_S
        while not self._consensus.core.cluster_id:
            others = self._servers.others()
            clusters = await asyncio.gather(*map(self._cluster_at, others.values()))
            for name, cluster_id in zip(others, clusters, strict=True):
                if cluster_id:
                    about = {"server": name, "cluster": cluster_id}
                    log.warning("a cluster exists already: this server starts none, and waits until that one adds it", extra=about)
                    return
            if asyncio.get_running_loop().time() >= until and not self._consensus.core.cluster_id:
                await self.begin_alone()
                return
            await asyncio.sleep(RETRY_S)

    async def begin_alone(self) -> None:
        """Starts a cluster of this server alone, at once. Raises ``StorageFull``."""
        own = Member(self._consensus.core.id, Suffrage.VOTER, self._peers.identity.name, self._own_address)
        configuration = Configuration(str(uuid.uuid4()), (own,))
        if self._first_index > 1:
            try:
                await on_disk(self._consensus.prepare_bootstrap, configuration, self._first_index)
            except OSError as error:
                raise StorageFull(f"this server cannot begin a log: {error.strerror}") from None
        if not self._consensus.core.cluster_id:  # a cluster may have added it meanwhile
            self._consensus.bootstrap_as(configuration, first_index=self._first_index)
            log.info("cluster bootstrapped", extra={"cluster": configuration.cluster_id, "first_index": self._first_index})

    async def _cluster_at(self, address: str) -> str:
        """The cluster of a server; empty if it has none, or does not answer."""
        try:
            return str((await self._peers.ask_status(address)).cluster_id)
        except RostraError:
            return ""

    async def _try(self) -> None:
        own = self._consensus.core.id
        found = dict(self._servers.expecting(self._expect)) | {own.node_id: (self._peers.identity.name, self._own_address)}
        if len(found) < self._expect:
            self._log(f"bootstrap is waiting for {self._expect - len(found)} more servers")
            return
        if min(found) != own.node_id:
            self._log("bootstrap is waiting for the server with the lowest node ID to propose")
            return
        statuses = {node_id: await self._peers.ask_status(address) for node_id, (_, address) in found.items() if node_id != own.node_id}
        for node_id, status in statuses.items():
            if status.cluster_id:
                self._log(f"server {found[node_id][0]} belongs to cluster {status.cluster_id}: waiting until that cluster adds this server")
                return
        stores = {node_id: PeerId(node_id, status.id.store_id) for node_id, status in statuses.items()} | {own.node_id: own}
        members = [Member(stores[node_id], Suffrage.VOTER, *found[node_id]) for node_id in sorted(found)]
        levels = {stores[node_id]: status.command_level for node_id, status in statuses.items()} | {own: self._consensus.command_level}
        others = {found[node_id][1]: node_id for node_id in statuses}
        await self._propose(Configuration(str(uuid.uuid4()), tuple(members)), others, levels)

    async def _propose(self, configuration: Configuration, others: Mapping[str, str], levels: Mapping[PeerId, int]) -> None:
        """Asks the other servers before this one promises, so that this server can still accept a configuration promised earlier.
        ``others`` has their node IDs by address."""
        can_begin_later = min(levels.values()) >= FIRST_INDEX_LEVEL
        if (promised := self._promises.promised) is not None:
            configuration, first_index = promised, self._promises.first_index
        else:
            configuration, first_index = await self._promised_before(others) or (configuration, self._first_index if can_begin_later else 1)
        if first_index > 1 and not can_begin_later:
            raise Conflict(f"the log is to begin at index {first_index}, and a server is too old for that: upgrade it")
        for address, node_id in others.items():
            answer = await self._ask(address, node_id, configuration, first_index)
            if not answer.promised:
                raise Conflict(f"{address}: {answer.reason}")
        _, reason = await on_disk(self._promises.promise, configuration, self._expect, first_index)
        if reason:
            raise Conflict(reason)
        common_level = min(levels.get(peer, 0) for peer in configuration.by_id)
        self._promises.commit(configuration, common_level)
        about = {"cluster": configuration.cluster_id, "servers": len(configuration.members), "first_index": first_index}
        log.info("cluster bootstrapped", extra=about)
        if self._first_index > 1 and not can_begin_later:
            log.warning("the log begins at index 1, because a server is of an older version: fencing tokens of an earlier cluster fall")
        for address, node_id in others.items():
            await self._commit(address, node_id, configuration, common_level)

    async def _promised_before(self, others: Mapping[str, str]) -> tuple[Configuration, int] | None:
        """The configuration that any of the others has promised, and its first index. This is asked before any server is asked for a new
        promise. Otherwise one server might promise the new configuration while another one is bound to the earlier one."""
        found: Configuration | None = None
        first_index = 1
        for address, node_id in others.items():
            answer = await self._ask(address, node_id, None)
            if answer.reason:
                raise Conflict(f"{address}: {answer.reason}")
            if not answer.HasField("earlier"):
                continue
            earlier = configuration_from_proto(answer.earlier)
            if self._consensus.core.id not in earlier.voters:
                raise Conflict(f"{address} has promised to start cluster {earlier.cluster_id}, which this server is not part of")
            if found is not None and earlier != found:
                raise Conflict(f"{address} has promised to start cluster {earlier.cluster_id}, another server {found.cluster_id}")
            log.info("continuing with a configuration that was promised before", extra={"server": address})
            found, first_index = earlier, answer.earlier_first_index or 1
        return None if found is None else (found, first_index)

    async def _ask(
        self, address: str, node_id: str, configuration: Configuration | None, first_index: int = 1
    ) -> raft_pb2.PromiseBootstrapResponse:
        """Asks a server for its promise. Without a configuration: asks for the configuration that it has promised."""
        request = raft_pb2.PromiseBootstrapRequest(
            hello=self._peers.hello(),
            configuration=None if configuration is None else configuration_to_proto(configuration),
            expect=self._expect,
            first_index=first_index,
        )
        async with self._peers.with_ticket(self._peers.connector.connect(address), node_id) as channel:
            try:
                return readable(await RaftServiceStub(channel).PromiseBootstrap(request, timeout=CALL_TIMEOUT_S))
            except aio.AioRpcError as error:
                raise error_from_rpc(error) from None

    async def _commit(self, address: str, node_id: str, configuration: Configuration, common_level: int) -> None:
        """Tells a server to write the configuration. If this fails, the server learns the cluster from the leader's first message."""
        request = raft_pb2.CommitBootstrapRequest(
            hello=self._peers.hello(), configuration=configuration_to_proto(configuration), common_level=common_level
        )
        async with self._peers.with_ticket(self._peers.connector.connect(address), node_id) as channel:
            try:
                await RaftServiceStub(channel).CommitBootstrap(request, timeout=CALL_TIMEOUT_S)
            except aio.AioRpcError as error:
                log.info("could not tell a server about the bootstrap", extra={"server": address, "reason": error.details()})

    def _log(self, text: str) -> None:
        if text != self._logged:
            self._logged = text
            log.info("%s", text)
