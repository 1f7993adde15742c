"""How a server leaves Raft, or hands over before it stops without leaving."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import pytest
from msgspec.structs import replace

from rostra.agent.control import Control
from rostra.agent.departure import RemovalRefused, hand_over, leave_raft
from rostra.agent.node.node import Node
from rostra.common.model.identity import Identity
from rostra.common.role_clients.consensus import Configuration, ConsensusStatus, Leadership, RaftMember
from rostra.config import load
from rostra.errors import Conflict, NoLeader, NotReady, RostraError, Timeout, Unavailable
from rostra.v1.processes_pb2 import NodeProcess
from tests.support.builders import context_for, own_process
from tests.support.virtual_time import in_virtual_time

from .node.small_node import own, running

OWN = RaftMember("id-1", "store-1", "n1", "127.0.0.1:8300", True)
OTHER = RaftMember("id-2", "store-2", "n2", "127.0.0.2:8300", True)
LEARNER = RaftMember("id-3", "store-3", "n3", "127.0.0.3:8300", False)


class Servers:
    """Consensus as far as it is asked here."""

    def __init__(self, *members: RaftMember, leads: bool = True, error: RostraError | None = None) -> None:
        self.transfers = 0
        self._members = members
        self._leads = leads
        self._error = error

    async def get_configuration(self, timeout_s: float = 1.0) -> Configuration:
        if self._error is not None:
            raise self._error
        return Configuration(1, "cluster", self._members, "id-1")

    async def get_status(self, timeout_s: float = 1.0) -> ConsensusStatus:
        return ConsensusStatus("cluster", "id-1", "store-1", "leader", Leadership(is_leader=self._leads))

    async def transfer_leadership(self, node_id: str = "", timeout_s: float = 1.0) -> str:
        self.transfers += 1
        return "n2"

    async def remove(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = 1.0) -> int:
        raise AssertionError("who only stops stays a member")


class SlowToTakeOver(Servers):
    """The first that leadership is handed to does not take it in time."""

    removed: RaftMember | None = None

    async def transfer_leadership(self, node_id: str = "", timeout_s: float = 1.0) -> str:
        self.transfers += 1
        if self.transfers == 1:
            raise Timeout("leadership transfer timed out")
        self._leads = False
        return "n2"

    async def remove(self, member: RaftMember, *, only_at_index: int = 0, timeout_s: float = 1.0) -> int:
        self.removed = member
        return 7


class Refusing(Servers):
    def __init__(self, *members, refusal=None, cluster="cluster"):
        super().__init__(*members, leads=False)
        self.refusal, self.cluster = refusal, cluster

    async def get_status(self, timeout_s=1.0):
        return ConsensusStatus(self.cluster, "id-1", "store-1", "follower", Leadership(is_leader=False))

    async def remove(self, member, *, only_at_index=0, timeout_s=1.0):
        if self.refusal is not None:
            raise self.refusal
        return 7


class Gossip:
    """Has no other living member."""

    left = None

    async def list_members(self, *arguments):
        return [OWN], None

    async def leave(self, **options):
        self.left = options


def control_of(consensus):
    gossip, ended = Gossip(), asyncio.Event()
    loaded = load(["-server", "-data-dir=data", "-bind=127.0.0.1"], {})
    process = context_for(loaded, Identity("n1", OWN.node_id, "dc1", server=True), stop=ended.set)
    control = Control(process, gossip, Node(own_process(loaded.settings), list, None), None)
    control._consensus = consensus
    return control, gossip, ended


class Broken(Servers):
    """A bug."""

    async def get_configuration(self, timeout_s: float = 1.0) -> Configuration:
        raise ZeroDivisionError


@pytest.mark.parametrize(
    ("servers", "transfers"),
    [
        (Servers(OWN, OTHER), 1),
        (Servers(OWN, OTHER, leads=False), 0),
        (Servers(OWN, LEARNER), 0),
        (Servers(OWN), 0),
        (Servers(OWN, OTHER, error=NotReady("this server does not belong to a cluster yet")), 0),
    ],
)
async def test_leadership_is_handed_over_only_by_who_has_it_to_who_can_take_it(servers: Servers, transfers: int) -> None:
    await hand_over(servers)
    assert servers.transfers == transfers


async def test_a_leader_that_leaves_hands_over_again_where_the_first_attempt_took_too_long() -> None:
    servers = SlowToTakeOver(OWN, OTHER)
    await leave_raft(servers, OWN.node_id)
    assert (servers.transfers, servers.removed) == (2, OWN)


@pytest.mark.parametrize("refusal", [Conflict("it would lose the quorum"), NoLeader()])
@in_virtual_time
async def test_a_refused_leave_fails_changes_nothing_and_can_be_repeated(refusal):
    control, gossip, ended = control_of(servers := Refusing(OWN, OTHER, refusal=refusal))
    with pytest.raises(RemovalRefused, match=f"{refusal}.*SIGTERM"):
        await control.leave()
    await asyncio.sleep(60)
    assert (control.is_leaving, gossip.left, ended.is_set()) == (False, None, False)
    servers.refusal = None
    await control.leave()
    await ended.wait()


@in_virtual_time
async def test_a_signal_during_a_refused_leave_stops_the_server():
    control, gossip, ended = control_of(Refusing(OWN, OTHER, refusal=NoLeader()))
    command, signal = await asyncio.gather(control.leave(), control.leave(whole_node=False), return_exceptions=True)
    await ended.wait()
    assert (type(command), signal, gossip.left) == (RemovalRefused, None, {"stays_out": False, "keeps_cluster": True})


@pytest.mark.parametrize(
    ("servers", "keeps_cluster"),
    [
        (Refusing(OWN), True),
        (Refusing(OWN, OTHER), False),
        (Refusing(OTHER), False),
        (Refusing(cluster=""), False),
        (Refusing(replace(OWN, voter=False), OTHER, refusal=NoLeader()), False),
        (Servers(OWN, error=Timeout()), False),
    ],
)
@in_virtual_time
async def test_a_server_keeps_its_pinned_cluster_only_while_raft_has_it(servers, keeps_cluster):
    control, gossip, ended = control_of(servers)
    await control.leave()
    await ended.wait()
    assert gossip.left == {"stays_out": True, "keeps_cluster": keeps_cluster}


@in_virtual_time
async def test_the_second_of_two_leaving_servers_stays_as_the_only_voter():
    servers = Refusing(OWN, OTHER, refusal=Conflict("another membership change is not committed yet"))
    asyncio.get_running_loop().call_later(1, setattr, servers, "_members", (OWN,))
    assert await leave_raft(servers, OWN.node_id)


@pytest.mark.parametrize("how", ["stop", "leave"])
async def test_a_process_that_is_ordered_to_leave_exits_whatever_goes_wrong(how: str) -> None:
    ended = asyncio.Event()
    no_gossip: Any = None
    identity = Identity("n1", OWN.node_id, "dc1", server=True)
    process = context_for(load(["-dev"], {}), identity, stop=ended.set)
    control = Control(process, no_gossip, Node(no_gossip, list, None), None)
    control._consensus = Broken(OWN, OTHER)
    with pytest.raises((ZeroDivisionError, AttributeError)):
        await (control.stop() if how == "stop" else control.leave())
    async with asyncio.timeout(60):
        await ended.wait()


@pytest.mark.parametrize(("stateful_set", "node"), [("servers", "servers-0"), ("a/servers", "servers-x"), ("a/servers", "other-0")])
def test_a_stateful_set_that_cannot_have_this_node_is_refused(stateful_set: str, node: str) -> None:
    with pytest.raises(RostraError, match=r"kubernetes\.stateful_set: "):
        load(["-dev", f"-node={node}"], {"ROSTRA_KUBERNETES_STATEFUL_SET": stateful_set})


@pytest.mark.parametrize(("flags", "transfers"), [([], 1), (["-observer"], 0)])
async def test_the_leader_stays_when_an_observer_stops(flags, transfers):
    loaded = load(["-data-dir=data", *flags], {}, role="catalog")
    process = context_for(loaded, Identity("n1", OWN.node_id, "dc1", server=True), stop=lambda: None)
    control = Control(process, Gossip(), None, None)
    control._consensus = servers = Servers(OWN, OTHER)
    await control.stop()
    await process.wiring.close()
    assert servers.transfers == transfers


class Unreachable(Servers):
    async def get_status(self, timeout_s=1.0):
        raise Unavailable("no such socket")


@asynccontextmanager
async def gateway_beside(consensus_process, direct):
    """Yields the control of a gateway, which reaches the other process through gossip, and ``direct`` without it."""
    async with running() as world:
        await world.gossip()
        control, gossip, _ = control_of(direct)
        control.node = await world.node(own("gateway"))
        await world.node(consensus_process)
        await asyncio.sleep(1)
        yield control, gossip


def consensus_process(servers):
    """``servers`` is None for a version that does not know the order."""
    process = own("consensus")
    process.leave_raft = servers and partial(leave_raft, servers, OWN.node_id)
    process._stop = lambda: None
    return process


@pytest.mark.parametrize("direct", [None, Unreachable()])
@pytest.mark.parametrize("servers", [Refusing(OWN, OTHER, refusal=Conflict("it would lose the quorum")), None])
@in_virtual_time
async def test_a_leave_stops_nothing_unless_a_running_consensus_confirms_it(servers, direct):
    async with gateway_beside(process := consensus_process(servers), direct) as (control, gossip):
        with pytest.raises(RemovalRefused, match=f"{servers.refusal if servers else 'did not confirm the removal'}.*SIGTERM"):
            await control.leave()
        assert (control.is_leaving, process.is_leaving, gossip.left) == (False, False, None)


@pytest.mark.parametrize("direct", [None, Unreachable()])
@pytest.mark.parametrize("others", [(), (OTHER,)])
@in_virtual_time
async def test_a_consensus_that_only_gossip_reaches_removes_the_server_itself(others, direct):
    servers = SlowToTakeOver(OWN, *others)
    async with gateway_beside(consensus_process(servers), direct) as (control, gossip):
        await control.leave()
        assert (servers.removed, gossip.left["keeps_cluster"]) == (OWN if others else None, not others)


@pytest.mark.parametrize(("state", "has_left"), [("down", True), ("stopped", True), ("unknown", False)])
@in_virtual_time
async def test_a_leave_skips_only_a_consensus_that_is_known_to_have_ended(state, has_left):
    control, gossip, _ = control_of(Unreachable())
    control.node.listed = lambda: [NodeProcess(id="other", name="consensus", roles=["consensus"], state=state)]
    await asyncio.gather(control.leave(), return_exceptions=True)
    assert (gossip.left is not None) == has_left
