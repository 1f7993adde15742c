"""Tickets: how a server recognises the calls of the others without certificates."""

import asyncio
from types import SimpleNamespace

from rostra.common.listener.gate import PeerStatus
from rostra.common.rpc.caller import TOKEN, acting_for
from rostra.consensus.core.model import PeerId
from rostra.consensus.service.tickets import TICKET_KEY, TicketCheck, Tickets
from rostra.errors import Unavailable
from rostra.v1 import consensus_pb2, raft_pb2


class Cluster:
    """The servers ``a`` and ``b``, as ``own`` sees them. A server whose tickets are None sends no digest."""

    def __init__(self) -> None:
        self.tickets: dict[str, Tickets | None] = {"a": Tickets(), "b": Tickets()}
        self.down: set[str] = set()
        self.silent: set[str] = set()
        self.answers_as: dict[str, str] = {}
        self.resumed = asyncio.Event()
        self.asked: list[tuple[str, str]] = []
        self.check = TicketCheck(lambda: [PeerId(name, "") for name in self.tickets], self._ask)

    async def _ask(self, peer: PeerId) -> consensus_pb2.ConsensusServiceGetStatusResponse:
        self.asked.append((peer.node_id, TOKEN.get()))
        if peer.node_id in self.silent:
            await self.resumed.wait()
        if peer.node_id in self.down:
            raise Unavailable("down")
        tickets = self.tickets[peer.node_id]
        own = raft_pb2.PeerId(node_id=self.answers_as.get(peer.node_id, peer.node_id))
        return consensus_pb2.ConsensusServiceGetStatusResponse(id=own, ticket_digest=tickets.digest_for("own") if tickets else b"")

    def of(self, server: str) -> Tickets:
        tickets = self.tickets[server]
        assert tickets is not None
        return tickets

    async def call(self, ticket: str | None = None) -> PeerStatus:
        metadata = () if ticket is None else ((TICKET_KEY, ticket),)
        return await self.check.standing(SimpleNamespace(invocation_metadata=lambda: metadata))


async def test_a_server_is_recognised_and_asked_only_once() -> None:
    cluster = Cluster()
    assert [await cluster.call(cluster.of("a").ticket_for("own")) for _ in range(3)] == [PeerStatus.YES] * 3
    assert cluster.asked.count(("a", "")) == 1


async def test_nothing_that_a_stranger_can_learn_is_a_ticket() -> None:
    cluster = Cluster()
    a = cluster.of("a")
    for ticket in (None, "", a.digest_for("own").hex(), a.ticket_for("b"), a.ticket_for(""), Tickets().ticket_for("own")):
        assert await cluster.call(ticket) is PeerStatus.NO


async def test_a_restart_ends_the_former_ticket_and_so_does_a_removal() -> None:
    cluster = Cluster()
    former = cluster.of("a").ticket_for("own")
    assert await cluster.call(former) is PeerStatus.YES
    cluster.tickets["a"] = Tickets()
    present = cluster.of("a").ticket_for("own")
    assert (await cluster.call(present), await cluster.call(former)) == (PeerStatus.YES, PeerStatus.NO)
    del cluster.tickets["a"]
    assert await cluster.call(present) is PeerStatus.NO


async def test_a_server_without_a_digest_opens_the_port_to_no_one() -> None:
    cluster = Cluster()
    cluster.tickets["b"] = None
    assert [await cluster.call(ticket) for ticket in (None, "", "guess")] == [PeerStatus.NO] * 3
    assert await cluster.call(cluster.of("a").ticket_for("own")) is PeerStatus.YES


async def test_another_node_at_the_address_of_a_server_does_not_count() -> None:
    cluster = Cluster()
    cluster.tickets["b"] = None
    cluster.answers_as = {"a": "other", "b": "other"}
    assert (await cluster.call(), await cluster.call(cluster.of("a").ticket_for("own"))) == (PeerStatus.NO, PeerStatus.NO)


async def test_a_silent_server_delays_no_other_and_strangers_share_one_request_without_their_tokens() -> None:
    cluster = Cluster()
    cluster.silent = {"b"}
    with acting_for("of a stranger"):
        strangers = asyncio.gather(*(cluster.call("guess") for _ in range(50)))
    assert await cluster.call(cluster.of("a").ticket_for("own")) is PeerStatus.YES
    assert not strangers.done()
    cluster.resumed.set()
    assert set(await strangers) == {PeerStatus.NO}
    assert sorted(cluster.asked) == [("a", ""), ("b", "")]


async def test_a_replica_does_not_wait_for_the_other_servers():
    cluster = Cluster()
    assert await cluster.check.standing(SimpleNamespace(invocation_metadata=tuple), needs_ticket=True) is PeerStatus.NO
    assert cluster.asked == []
    server = SimpleNamespace(invocation_metadata=lambda: [(TICKET_KEY, cluster.of("a").ticket_for("own"))])
    assert await cluster.check.standing(server, needs_ticket=True) is PeerStatus.YES
