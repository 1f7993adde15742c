"""Finding the pool at start: known peers, addresses that must answer, addresses that are tried until they do."""

import asyncio
import random
from collections.abc import Sequence

import pytest

from rostra.errors import Unavailable
from rostra.gossip.discovery import DiscoverySettings, PoolDiscovery
from rostra.gossip.joining import JoinResult, RetryJoin
from tests.support.virtual_time import in_virtual_time


class Network:
    """Where members are. Time passes only by sleeping; ``appear`` puts a member somewhere after so many seconds."""

    def __init__(self, *members: str, own: str = "own") -> None:
        self.appear: dict[str, float] = dict.fromkeys(members, 0.0)
        self.own = own
        self.now = 0.0
        self.tried: list[tuple[str, ...]] = []
        self.pauses: list[float] = []
        self.has_others = False
        self.joined_with_old_events: set[str] = set()
        self.lacks_servers = True
        self.alive_count = 1
        self.has_sought = False
        self.changed = asyncio.Event()

    async def join(self, addresses: Sequence[str], *, ignore_old_events: bool = True) -> list[JoinResult]:
        if not ignore_old_events:
            self.joined_with_old_events.update(addresses)
        self.tried.append(tuple(addresses))
        there = [address for address in addresses if self.appear.get(address, 1e9) <= self.now]
        self.has_others |= bool(there)
        self.lacks_servers &= not any(address.startswith("server") for address in there)
        return [JoinResult(address, "" if address in (*there, self.own) else "refused") for address in addresses]

    def on_join_attempt(self, succeeded: bool) -> None:
        pass

    def search_missing_peers(self) -> None:
        self.has_sought = True

    async def wait_for_server_change(self, seconds: float | None) -> bool:
        try:
            await asyncio.wait_for(self.changed.wait(), seconds)
        except TimeoutError:
            return False
        self.changed.clear()
        return True

    def discovery(self) -> PoolDiscovery:
        return PoolDiscovery("lan", self.join, self, random.Random(1), self.sleep)

    async def sleep(self, seconds: float) -> None:
        self.pauses.append(seconds)
        self.now += seconds
        await asyncio.sleep(0)

    async def find(
        self, *, peers: Sequence[str] = (), start: Sequence[str] = (), retry: RetryJoin | None = None, pause_s: float = 30.0
    ) -> None:
        await self.discovery().find(DiscoverySettings(peers, start, retry, pause_s))


async def test_configured_addresses_are_tried_although_a_known_peer_answers() -> None:
    network = Network("b")
    network.appear["server"] = 100.0
    await network.find(peers=["a", "b"], retry=RetryJoin(["server"]))
    assert {"a", "b"} in [set(addresses) for addresses in network.tried]
    assert not network.lacks_servers


async def test_used_up_attempts_end_nothing_if_a_known_peer_has_answered() -> None:
    await Network("b").find(peers=["b"], retry=RetryJoin(["server"], attempts=1))
    with pytest.raises(Unavailable, match="server: refused"):
        await Network().find(peers=["b"], retry=RetryJoin(["server"], attempts=1))


async def test_no_remembered_address_is_joined_blindly_if_the_configuration_leads_to_a_server() -> None:
    network = Network("server", "stranger")
    await network.find(peers=["stranger"], retry=RetryJoin(["server"]))
    assert (network.tried, network.has_sought) == ([("server",)], True)
    network = Network("client", "b")
    await network.find(peers=["b"], retry=RetryJoin(["client"]))
    assert network.tried == [("client",), ("b",)]


@in_virtual_time
async def test_a_silent_configured_address_does_not_keep_a_member_from_its_known_peers() -> None:
    network = Network("b")

    async def join(addresses: Sequence[str], *, ignore_old_events: bool = True) -> list[JoinResult]:
        await asyncio.sleep(10 if "silent" in addresses else 0)
        return await network.join(addresses)

    search = DiscoverySettings(["b"], (), RetryJoin(["silent"]), 30.0)
    finding = asyncio.create_task(PoolDiscovery("lan", join, network, random.Random(1)).find(search))
    await asyncio.sleep(2)
    assert network.has_others
    finding.cancel()


@in_virtual_time
async def test_the_configured_addresses_are_tried_again_while_no_server_is_alive_and_only_then() -> None:
    network = Network()
    network.lacks_servers = False
    keeping = asyncio.create_task(
        network.discovery().rejoin_while_no_server(DiscoverySettings((), (), RetryJoin(["server"], attempts=1), 30.0))
    )
    await asyncio.sleep(600)
    assert not network.tried
    network.lacks_servers = True
    network.changed.set()
    await asyncio.sleep(600)
    assert 20 <= len(network.tried) <= 30
    network.appear["server"] = 0.0
    await asyncio.sleep(40)
    attempts = len(network.tried)
    await asyncio.sleep(600)
    assert (network.lacks_servers, len(network.tried)) == (False, attempts)
    keeping.cancel()


@pytest.mark.ci
@in_virtual_time
async def test_thousands_of_members_without_a_server_make_few_attempts_together() -> None:
    network = Network()
    network.alive_count = 2000
    search, rng = DiscoverySettings((), (), RetryJoin(["server"]), 30.0), random.Random(1)
    members = [asyncio.create_task(PoolDiscovery("lan", network.join, network, rng).rejoin_while_no_server(search)) for _ in range(2000)]
    await asyncio.sleep(10)
    assert 10 <= len(network.tried) <= 200
    for member in members:
        member.cancel()


@pytest.mark.parametrize("was_in_pool", [True, False])
@in_virtual_time
async def test_a_member_that_finds_its_servers_again_asks_for_the_events_that_it_missed(was_in_pool: bool) -> None:
    network = Network("server")
    network.has_others = was_in_pool
    keeping = asyncio.create_task(network.discovery().rejoin_while_no_server(DiscoverySettings((), (), RetryJoin(["server"]), 30.0)))
    await asyncio.sleep(10)
    keeping.cancel()
    assert not network.lacks_servers
    assert bool(network.joined_with_old_events) is was_in_pool


async def test_many_known_peers_are_tried_a_few_at_once() -> None:
    network = Network("p19")
    peers = [f"p{number}" for number in range(20)]
    await network.find(peers=peers)
    assert network.has_others
    assert all(len(addresses) <= 8 for addresses in network.tried)


async def test_addresses_that_must_answer_do_or_it_fails_with_each_reason() -> None:
    network = Network("b")
    await network.find(start=["a", "b"])
    with pytest.raises(Unavailable, match="failed to join the LAN pool: a: refused; c: refused"):
        await network.find(start=["a", "c"])


async def test_an_own_address_starts_a_pool_but_is_not_yet_one() -> None:
    network = Network()
    await network.find(start=["own"])
    network.appear["c"] = 5.0
    await network.find(retry=RetryJoin(["own", "c"], interval_s=30.0))
    assert network.has_others
    assert network.now >= 5.0


async def test_tries_come_soon_at_first_and_then_ever_more_rarely() -> None:
    network = Network()
    network.appear["a"] = 200.0
    await network.find(retry=RetryJoin(["a"], interval_s=30.0))
    for pause, nominal in zip(network.pauses, [1, 2, 4, 8, 16, 30, 30, 30], strict=False):
        assert 0.75 * nominal <= pause <= 1.25 * nominal
    assert len(set(network.pauses)) == len(network.pauses), "with jitter"


@pytest.mark.parametrize(("attempts", "at_least_s"), [(1, 0), (2, 30), (4, 90)])
async def test_it_gives_up_no_sooner_than_that_many_tries_an_interval_apart_would(attempts: int, at_least_s: float) -> None:
    network = Network()
    with pytest.raises(Unavailable, match="failed to join the LAN pool after"):
        await network.find(retry=RetryJoin(["a"], interval_s=30.0, attempts=attempts))
    assert 0.75 * at_least_s <= network.now <= 1.25 * (at_least_s + 30)


async def test_known_peers_are_tried_again_where_nobody_reported_others() -> None:
    network = Network()
    network.appear["b"] = 100.0
    await network.find(peers=["a", "b"], pause_s=30.0)
    assert network.has_others
    assert 100.0 <= network.now <= 150.0
    await Network().find()  # with nobody to search for there is nothing to do


async def test_a_member_that_returns_receives_what_it_missed_and_a_new_one_only_what_is_new() -> None:
    network = Network("c")
    await network.find(start=["own"], retry=RetryJoin(["c"]))
    assert not network.joined_with_old_events
    await network.find(peers=["a"], retry=RetryJoin(["c"]))
    assert network.joined_with_old_events == {"a", "c"}
    network = Network()
    network.appear["a"] = 100.0
    await network.find(peers=["a", "b"])
    assert network.joined_with_old_events == {"a", "b"}
