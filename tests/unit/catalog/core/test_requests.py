"""Reads and writes while consensus answers, hesitates, breaks, or has no leader."""

import asyncio

import pytest

from rostra.common.model.catalog import Deregistration, HealthStatus
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.catalog import ReadOptions
from rostra.errors import BadRequest, NoLeader, Unavailable, UnknownOutcome, Unsupported
from tests.support.virtual_time import pending_for, skip, stopped_clock

from ..conftest import World
from ..helpers import ID_1, check, registration, service

pytestmark = pytest.mark.ci

STALE = ReadOptions(Consistency.STALE)


async def test_a_write_whose_outcome_consensus_does_not_know_is_found_in_the_log(world: World) -> None:
    world.consensus.forgetful = True
    assert await world.client.register(registration("a")) == 1


async def test_a_write_survives_a_broken_stream_and_is_done_once(in_process_world: World) -> None:
    in_process_world.consensus.deaf = True
    writing = asyncio.create_task(in_process_world.client.register(registration("a")))
    await in_process_world.until(lambda: len(in_process_world.consensus.proposals) == 1)
    in_process_world.consensus.deaf = False
    in_process_world.consensus.break_streams()
    assert await writing == 1
    assert [one.data for one in in_process_world.consensus.proposals[:1]] == [one.data for one in in_process_world.consensus.proposals[1:]]


async def test_a_write_that_is_never_answered_has_an_unknown_outcome(in_process_world: World) -> None:
    in_process_world.consensus.deaf = True
    with in_process_world.short_hold(0.2), pytest.raises(UnknownOutcome):
        await pending_for(0.15, in_process_world.client.register(registration("a")))


async def test_a_write_without_consensus_is_definitely_not_done(in_process_world: World) -> None:
    in_process_world.consensus.down = True
    in_process_world.consensus.break_streams()
    await in_process_world.until(lambda: not in_process_world.role.driver.attached)
    with in_process_world.short_hold(), pytest.raises(NoLeader):
        await in_process_world.client.register(registration("a"))


async def test_without_a_leader_default_reads_wait_the_hold_time_and_later_ones_fail_at_once(world: World) -> None:
    world.role.leadership._clock = lambda: asyncio.get_running_loop().time()
    await world.client.register(registration("a"))
    with world.short_hold(1.5), stopped_clock() as move:
        world.consensus.lead(0)
        while world.role.leadership.contact(0).known_leader:
            await skip(0)
        read = asyncio.ensure_future(world.client.list_nodes())
        await skip(1.4)
        assert not read.done()
        move(0.2)
        with pytest.raises(NoLeader, match="No cluster leader"):
            await read
        with pytest.raises(NoLeader):
            await world.client.list_nodes(ReadOptions(Consistency.CONSISTENT))
    stale = await world.client.list_nodes(STALE)
    assert [node.name for node in stale.value] == ["a"]
    assert not stale.known_leader
    world.consensus.lead(2)
    await world.until(lambda: world.role.leadership.contact(0).known_leader)
    world.consensus.answer_rounds()
    assert (await world.client.list_nodes()).known_leader


async def test_a_dead_consensus_leaves_stale_reads(in_process_world: World) -> None:
    await in_process_world.client.register(registration("a"))
    in_process_world.consensus.down = True
    in_process_world.consensus.break_streams()
    assert [node.name for node in (await in_process_world.client.list_nodes(STALE)).value] == ["a"]
    with in_process_world.short_hold(), pytest.raises(NoLeader):
        await in_process_world.client.list_nodes()


async def test_a_round_serves_only_the_reads_that_asked_before_it_was_sent(in_process_world: World) -> None:
    in_process_world.consensus.deaf = True
    first = asyncio.create_task(in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT))
    await in_process_world.until(lambda: len(in_process_world.consensus.rounds) == 1)
    late = [asyncio.create_task(in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT)) for _ in range(5)]
    await asyncio.sleep(0)
    in_process_world.consensus.do(registration("a"))
    in_process_world.consensus.answer_rounds()
    assert await first == 0
    await in_process_world.until(lambda: len(in_process_world.consensus.rounds) == 2)
    assert not any(one.done() for one in late)
    in_process_world.consensus.answer_rounds()
    assert await asyncio.gather(*late) == [1] * 5
    assert in_process_world.role.driver.state.applied_index == 1


async def test_beside_a_leader_that_knows_no_round_is_asked(in_process_world: World) -> None:
    in_process_world.consensus.knows_at_once = True
    in_process_world.consensus.entries_per_message = 1
    for number in range(20):
        in_process_world.consensus.do(registration(f"n{number}"))
        assert len((await in_process_world.client.list_nodes()).value) == number + 1
    assert in_process_world.consensus.rounds == []


async def test_at_once_is_only_what_is_applied_already(in_process_world: World) -> None:
    in_process_world.consensus.knows_at_once = True
    in_process_world.consensus.do(registration("a"))
    assert in_process_world.role.driver.state.applied_index == 0
    assert in_process_world.role.reads.fresh_index_now(Consistency.DEFAULT) == 0
    assert await in_process_world.role.reads.wait_until_fresh(Consistency.DEFAULT) == 1
    assert in_process_world.role.reads.fresh_index_now(Consistency.DEFAULT) == 1
    in_process_world.consensus.knows_at_once = False
    assert in_process_world.role.reads.fresh_index_now(Consistency.DEFAULT) == 0


async def test_a_round_that_breaks_is_asked_again(in_process_world: World) -> None:
    in_process_world.consensus.deaf = True
    reading = asyncio.create_task(in_process_world.role.reads.wait_until_fresh(Consistency.CONSISTENT))
    await in_process_world.until(lambda: len(in_process_world.consensus.rounds) == 1)
    in_process_world.consensus.deaf = False
    in_process_world.consensus.break_streams()
    assert await reading == 0
    assert [one.consistency for one in in_process_world.consensus.rounds] == [2, 2]


async def test_a_default_read_sees_every_write_acknowledged_before_it(in_process_world: World) -> None:
    in_process_world.consensus.entries_per_message = 1
    for number in range(50):
        in_process_world.consensus.do(registration(f"n{number}"))
        assert len((await in_process_world.client.list_nodes()).value) == number + 1


async def test_a_blocking_query_answers_when_its_own_topic_changed(world: World) -> None:
    index = await world.client.register(registration("a", service=service()))
    options = ReadOptions(wait_index=index, wait_s=5)
    waiting = asyncio.create_task(world.client.list_service_instances("web", options))
    await world.client.register(registration("b", service=service("db")))
    changed = await world.client.register(registration("a", service=service(port=80)))
    response = await waiting
    assert response.index == changed
    assert [instance.service.port for instance in response.value] == [80]


async def test_a_blocking_query_that_times_out_gives_what_is_there(in_process_world: World) -> None:
    index = await in_process_world.client.register(registration("a"))
    response = await in_process_world.client.list_nodes(ReadOptions(wait_index=index + 100, wait_s=0.02))
    assert response.index == index
    assert len(response.value) == 1


async def test_lists_are_narrowed_by_meta_tags_and_health(world: World) -> None:
    client = world.client
    await client.register(registration("a", meta={"rack": "1"}, service=service(tags=("Blue", "x")), checks=(check("n"),)))
    bad = check("s", HealthStatus.CRITICAL, service_id="web")
    await client.register(registration("b", node_id=ID_1, meta={"rack": "2"}, service=service(tags=("x",)), checks=(bad,)))
    rack = {"rack": "1"}
    assert [node.name for node in (await client.list_nodes(node_meta=rack)).value] == ["a"]
    assert (await client.list_services(node_meta=rack)).value[0].tags == ("Blue", "x")
    assert [each.instances for each in (await client.list_services()).value] == [2]
    instances = client.list_service_instances
    assert [each.node.name for each in (await instances("WEB")).value] == ["a", "b"]
    assert [each.node.name for each in (await instances("web", tags=["blue", "x"])).value] == ["a"]
    assert [each.node.name for each in (await instances("web", passing_only=True)).value] == ["a"]
    assert [each.node.name for each in (await instances("web", node_meta=rack)).value] == ["a"]
    assert [each.check_id for each in (await client.list_checks(service="web")).value] == ["s"]
    assert [each.check_id for each in (await client.list_checks(node="A")).value] == ["n"]
    assert [each.check_id for each in (await client.list_checks(state=HealthStatus.CRITICAL)).value] == ["s"]
    assert [each.check_id for each in (await client.list_checks()).value] == ["n", "s"]
    by_id = (await client.list_node_services(ID_1)).value
    assert by_id is not None
    assert [each.name for each in by_id.services] == ["web"]
    assert (await client.list_node_services("none")).value is None
    assert [each.name for each in await client.list_datacenters()] == ["dc1"]


async def test_lists_are_narrowed_by_a_filter_expression_over_the_fields_of_their_records(world: World) -> None:
    client = world.client
    bad = check("s", HealthStatus.CRITICAL, service_id="web")
    await client.register(registration("a", meta={"rack": "1"}, service=service(tags=("blue",)), checks=(check("n"),)))
    await client.register(registration("b", node_id=ID_1, meta={"rack": "2"}, service=service(), checks=(bad,)))

    def matching(expression: str) -> ReadOptions:
        return ReadOptions(filter=expression)

    assert [node.name for node in (await client.list_nodes(matching("Meta.rack == 2 and Datacenter == dc1"))).value] == ["b"]
    assert [each.name for each in (await client.list_services(matching("blue in ServiceTags"))).value] == ["web"]
    assert (await client.list_services(matching("ServiceName != web"))).value == []
    instances = (await client.list_service_instances("web", matching("Checks.Status == critical"))).value
    assert [each.node.name for each in instances] == ["b"]
    assert [each.check_id for each in (await client.list_checks(matching("CheckID == s"))).value] == ["s"]
    node = (await client.list_node_services("a", matching("Service == db"))).value
    assert node is not None
    assert (node.node.name, list(node.services)) == ("a", [])


async def test_a_filter_that_cannot_be_read_is_refused_with_its_position(in_process_world: World) -> None:
    with pytest.raises(BadRequest, match=r'1:1 \(0\): Selector "Rack" is not valid') as refused:
        await in_process_world.client.list_nodes(ReadOptions(filter="Rack == 1"))
    assert refused.value.field == "filter"


async def test_deregistering_goes_the_same_way(in_process_world: World) -> None:
    await in_process_world.client.register(registration("a", service=service()))
    await in_process_world.client.deregister(Deregistration("a", "web"))
    assert not (await in_process_world.client.list_services()).value


async def test_what_is_not_served_says_so(in_process_world: World) -> None:
    in_process_world.client._datacenter = "dc9"
    with pytest.raises(Unavailable, match="No path to datacenter"):
        await in_process_world.client.list_nodes()
    in_process_world.client._datacenter = ""
    with pytest.raises(BadRequest):
        await in_process_world.client.list_service_instances("")
    with pytest.raises(BadRequest):
        await in_process_world.client.list_node_services("")


async def test_an_answer_that_does_not_fit_a_message_is_refused_and_says_what_to_do(in_process_world: World) -> None:
    meta = {str(number): "x" * 512 for number in range(64)}
    for number in range(130):
        in_process_world.consensus.do(registration(f"n{number}", meta=meta))
    with pytest.raises(Unsupported, match='exceeds the limit of 4 MiB: set "paged"'):
        await in_process_world.client.list_nodes()
