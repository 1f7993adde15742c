"""Link faults, with real engines in virtual time and scripted gossip."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from functools import partial
from types import SimpleNamespace

import pytest

from rostra.common.model.identity import Identity
from rostra.common.model.members import MemberStatus
from rostra.consensus.core.model import PeerId
from rostra.consensus.service import stalls
from rostra.consensus.service.engine import Engine
from rostra.consensus.service.fitness import ISOLATION_PROBES, RECONNECT_S, Fitness, link_faults
from rostra.consensus.service.servicer import ConsensusServicer
from rostra.consensus.service.succession import Status, Succession
from rostra.errors import Timeout
from rostra.v1.consensus_pb2 import ConsensusServiceGetStatusRequest, ServerLinks
from tests.support.virtual_time import in_virtual_time
from tests.unit.consensus.etcd.servers import Cluster

from .servers import WITHIN_S, raft

CLIENTS = {f"client-{number}" for number in range(20)}
each_engine = pytest.mark.parametrize("engine", ["raft", "etcd"])


class Server:
    """An engine with its ``Fitness``, for which this object plays gossip and the connections to the peers."""

    def __init__(self, engine: Engine, servers: dict[PeerId, Server]) -> None:
        self.engine = engine
        self.id = engine.view.id.node_id
        self.is_isolated = False
        self.is_frozen = False
        self.failed: set[str] = set()
        self.servicer = ConsensusServicer(engine, None, Identity("", "", ""))
        self.fitness = self.servicer.fitness = Fitness(engine, self, self)
        self._servers = servers

    async def get_status_of(self, peer: PeerId, timeout_s: float) -> Status:
        return await self._servers[peer].servicer.GetStatus(ConsensusServiceGetStatusRequest(), None)

    def gossip_of(self, peer: PeerId) -> Server:
        return self._servers[peer]

    async def get_status(self, timeout_s: float) -> SimpleNamespace:
        if self.is_frozen:
            raise Timeout
        stats = {"failed": len(self.failed), "unanswered_probes": ISOLATION_PROBES * self.is_isolated}
        return SimpleNamespace(pools={"lan": SimpleNamespace(stats=stats)})

    async def list_members(self, pool: str, status: MemberStatus, timeout_s: float, *, name: str) -> tuple[list[SimpleNamespace], bool]:
        if self.is_frozen:
            raise Timeout
        names = self.failed if status is MemberStatus.FAILED else CLIENTS - self.failed
        return [SimpleNamespace(name=each) for each in names if name in ("", each)], True


@contextlib.asynccontextmanager
async def three(engine: str = "raft") -> AsyncGenerator[list[Server]]:
    """Yields the servers, the leader first."""
    async with contextlib.AsyncExitStack() as stack:
        if engine == "raft":
            network, _ = await stack.enter_async_context(raft())
            engines = list(network.servers.values())
        else:
            cluster = await stack.enter_async_context(Cluster())
            cluster.start("a", "b", "c")
            await cluster.leader()
            engines = [each.consensus for each in cluster.servers.values()]
        servers: dict[PeerId, Server] = {}
        servers.update({each.view.id: Server(each, servers) for each in engines})
        for server in servers.values():
            stack.callback(asyncio.create_task(server.fitness.run()).cancel)
            if engine == "etcd":
                succession = Succession(server.engine, server.get_status_of, partial(resign, server.engine), elects=False)
                stack.callback(asyncio.create_task(succession.run()).cancel)
        await asyncio.sleep(5)
        yield sorted(servers.values(), key=lambda each: not each.engine.leadership.is_leader)


async def resign(engine: Engine, successor: PeerId) -> None:
    await engine.transfer_leadership()


@each_engine
@in_virtual_time
async def test_a_leader_with_isolated_gossip_hands_over_to_the_fit_server_which_reports_it(engine: str) -> None:
    async with three(engine) as (leader, unfit, fit):
        term = leader.engine.leadership.term
        leader.is_isolated = unfit.is_frozen = True
        await asyncio.sleep(WITHIN_S)
        assert (fit.engine.leadership.is_leader, fit.engine.leadership.term) == (True, term + 1)
        assert fit.fitness.unfit() == {leader.id: stalls.PARTITIONED_GOSSIP.text, unfit.id: stalls.GOSSIP_LINK.text}
        leader.is_isolated = unfit.is_frozen = False
        await asyncio.sleep(3)
        assert fit.fitness.unfit() == {}


@pytest.mark.ci
@each_engine
@in_virtual_time
async def test_if_all_servers_are_isolated_the_leader_stays_and_members_get_time_to_reconnect(engine: str) -> None:
    async with three(engine) as servers:
        leader, term = servers[0], servers[0].engine.leadership.term
        for each in servers:
            each.is_isolated, each.failed = True, CLIENTS
            await asyncio.sleep(1)
        await asyncio.sleep(3 * WITHIN_S)
        assert (leader.engine.leadership.term, len(leader.fitness.unfit())) == (term, 3)
        for each in servers:
            each.is_isolated = False
        await asyncio.sleep(WITHIN_S)
        assert await leader.fitness.disputed(CLIENTS) == CLIENTS
        await asyncio.sleep(RECONNECT_S)
        assert await leader.fitness.disputed(CLIENTS) == set()


@in_virtual_time
async def test_an_isolated_leader_confirms_nothing_while_the_other_servers_time_out() -> None:
    async with three() as (leader, second, third):
        leader.is_isolated = second.is_frozen = third.is_frozen = True
        assert await leader.fitness.disputed(CLIENTS) == CLIENTS


@pytest.mark.ci
@pytest.mark.parametrize("names", [CLIENTS, {"client-0", "client-1"}], ids=["many", "few"])
@in_virtual_time
async def test_one_server_that_lists_a_member_as_alive_disputes_its_failure(names: set[str]) -> None:
    async with three() as (leader, second, third):
        leader.failed = second.failed = CLIENTS
        third.failed = {"client-0"}
        assert await leader.fitness.disputed(names) == names - {"client-0"}


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["is_isolated", "is_frozen"])
@in_virtual_time
async def test_a_follower_with_an_outdated_list_does_not_hide_a_mass_failure(fault: str) -> None:
    async with three() as (leader, second, third):
        setattr(third, fault, True)
        leader.failed = second.failed = CLIENTS
        await asyncio.sleep(5)
        assert await leader.fitness.disputed(CLIENTS) == set()


@pytest.mark.ci
@pytest.mark.parametrize(("fault", "stays"), [(stalls.CATALOG_LINK, False), (stalls.PARTITIONED_CATALOG, True)])
@in_virtual_time
async def test_an_unfit_leader_stays_if_only_a_follower_needs_the_link(fault: stalls.StallKind, *, stays: bool) -> None:
    async with three() as (leader, second, _):
        leader.engine.state_machines.link_faults["test"] = {fault: None}
        await asyncio.sleep(WITHIN_S)
        assert (leader.engine.leadership.is_leader, second.fitness.unfit()) == (stays, {leader.id: fault.text})


@pytest.mark.parametrize(
    ("field", "reports", "expected"),
    [
        ("failed_in_gossip", {"a": [], "b": ["a"], "c": ["a"]}, {"a": [stalls.PARTITIONED_GOSSIP]}),
        ("failed_in_gossip", {"a": ["b", "c"], "b": [], "c": []}, {}),
        ("gossip_isolated", {"a": True}, {}),
        ("unreached_by_catalog", {"a": [], "b": ["a"], "c": ["a"]}, {"a": [stalls.CLOSED_TO_CATALOGS]}),
        ("unreached_by_catalog", {"a": ["b", "c"], "b": [], "c": []}, {"a": [stalls.PARTITIONED_CATALOG]}),
        ("unreached_by_catalog", {"a": ["c"], "b": ["c"]}, {}),
    ],
)
def test_a_failed_link_is_attributed_to_the_server_at_fault(field: str, reports: dict, expected: dict) -> None:
    links = {server: ServerLinks(**{field: value}) for server, value in reports.items()}
    assert {server: faults for server in links if (faults := link_faults(server, links))} == expected
