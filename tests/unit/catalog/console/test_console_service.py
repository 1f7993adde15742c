"""ConsoleService: what it counts, shows and waits for, and what a token sees of it. The rows themselves are in ``test_console_rows``."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from rostra.catalog.console import scans
from rostra.catalog.console import servicer as console_servicer
from rostra.common.model.catalog import Check, CheckDefinition, Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.keys import KeyOperation, KeyVerb
from rostra.common.model.queries import PreparedQuery, ServiceQuery, SetQuery
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest
from rostra.v1 import console_pb2
from rostra.v1.console_pb2 import HEALTH_STATE_CRITICAL, HEALTH_STATE_MAINTENANCE, HEALTH_STATE_PASSING, HEALTH_STATE_WARNING
from tests.support.virtual_time import skip, stopped_clock

from ..conftest import World, stop
from ..guarded import SESSION, settings, start, token
from ..helpers import op, session

PASSING, WARNING, CRITICAL = HealthStatus
QUERY = "11111111-2222-3333-4444-55555555555"
"""With one more digit, the ID of a prepared query."""
Instances = console_pb2.ListInstancesRequest
Services = console_pb2.ListServiceHealthRequest


def instance(number: int, status: HealthStatus = PASSING, output: str = "", name: str = "web") -> Registration:
    """An instance of a service on node ``nNUMBER``."""
    node, service_id = f"n{number}", f"{name}-{number}"
    checks = (Check(node, f"{name}-http", "http", status, output=output, service_id=service_id),)
    service = Service(service_id, name, tags=("eu",), port=80)
    return Registration(Node(node, f"10.0.0.{number}", meta={"zone": "eu-1"}), service=service, checks=checks)


async def test_a_list_says_how_many_instances_are_in_each_state(world: World) -> None:
    await world.client.register(instance(1))
    await world.client.register(instance(2, CRITICAL, "connection refused\nmore"))
    response = await world.console.list_service_health(Services())
    (row,) = response.rows
    assert (row.name, row.state, row.reason, row.reason_count) == ("web", HEALTH_STATE_WARNING, "connection refused", 1)
    assert row.since_ms == 2, "the time of the log here: a millisecond for each entry"
    assert (row.instances.passing, row.instances.critical) == (1, 1)
    assert [(tag.tag, tag.instances) for tag in row.tags] == [("eu", 2)]
    assert (response.summary.total, response.summary.matching, response.summary.counts.warning) == (1, 1, 1)
    assert response.summary.now_ms > 0
    assert response.summary.meta.known_leader


async def test_a_list_of_counts_has_its_own_limit_and_no_details(world: World) -> None:
    for number, (name, status) in enumerate((("c", PASSING), ("a", PASSING), ("a", WARNING), ("b", CRITICAL))):
        await world.client.register(instance(number, status, "output", name))
    response = await world.console.list_service_health(Services(window={"sort": "name", "limit": 1}, counts_limit=2))
    expected = [{"name": "a", "instances": {"passing": 1, "warning": 1}}, {"name": "b", "instances": {"critical": 1}}]
    assert list(response.rows) == [console_pb2.ServiceHealth(**each) for each in expected]
    assert (response.summary.total, bool(response.summary.next)) == (3, True)
    with pytest.raises(BadRequest, match="the maximum is 20000"):
        await world.console.list_service_health(Services(counts_limit=20_001))


async def test_a_blocking_list_waits_for_a_change_of_health(world: World) -> None:
    await world.client.register(instance(1))
    index = (await world.console.list_service_health(Services())).summary.meta.index
    waiting = asyncio.create_task(world.console.list_service_health(Services(), ReadOptions(wait_index=index, wait_s=20.0)))
    await world.until(lambda: bool(world.role.driver.publications._waiting))
    assert not waiting.done()
    await world.client.register(instance(1, CRITICAL))
    assert [row.state for row in (await waiting).rows] == [HEALTH_STATE_CRITICAL]


async def test_a_node_is_found_by_its_metadata_and_shows_its_checks(world: World) -> None:
    await world.client.register(instance(1))
    await world.client.register(Registration(Node("n2", "10.0.0.2"), checks=(Check("n2", "disk", "disk", WARNING, output="90 %"),)))
    found = await world.console.list_node_health(console_pb2.ListNodeHealthRequest(window={"query": "ZONE=eu"}))
    assert [(row.name, row.instances, row.checks) for row in found.rows] == [("n1", 1, 1)]
    assert (found.summary.total, found.summary.matching) == (2, 1)
    (row,) = (await world.console.list_node_health(console_pb2.ListNodeHealthRequest(node="N2"))).rows
    assert (row.state, row.reason, row.address) == (HEALTH_STATE_WARNING, "90 %", "10.0.0.2")
    there = await world.console.list_instances(Instances(node="n2"))
    assert ([check.id for check in there.node_checks], list(there.rows)) == (["disk"], [])


async def test_an_instance_has_the_checks_of_its_node_and_its_own(world: World) -> None:
    await world.client.register(instance(1, output="é" * 3000))
    await world.client.register(instance(2))
    await world.client.register(Registration(Node("n1", "10.0.0.1"), checks=(Check("n1", "disk", "disk", WARNING),)))
    response = await world.console.list_instances(Instances(service="WEB"))
    assert [(row.node, row.id, row.state) for row in response.rows] == [
        ("n1", "web-1", HEALTH_STATE_WARNING),
        ("n2", "web-2", HEALTH_STATE_PASSING),
    ]
    assert [(check.id, check.of_node) for check in response.rows[0].checks] == [("disk", True), ("web-http", False)]
    assert (response.rows[0].address, response.rows[0].port, response.rows[0].weight_passing) == ("10.0.0.1", 80, 1)
    own = response.rows[0].checks[1]
    assert (len(own.output.encode()), own.output_truncated) == (4096, True)
    assert [(tag.tag, tag.instances) for tag in response.tags] == [("eu", 2)]
    for one in (Instances(service="web", node="n2", id="web-2"), Instances(node="n2")):
        assert [row.id for row in (await world.console.list_instances(one)).rows] == ["web-2"]
    assert not (await world.console.list_instances(Instances(service="absent"))).rows


async def test_an_answer_that_would_be_too_large_ends_earlier_and_says_where(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(console_servicer, "MAX_RESPONSE_BYTES", 1)
    for number in (1, 2):
        await world.client.register(instance(number))
    first = await world.console.list_instances(Instances(service="web", window={"sort": "name"}))
    assert [row.id for row in first.rows] == ["web-1"]
    rest = await world.console.list_instances(Instances(service="web", window={"sort": "name", "after": first.summary.next}))
    assert ([row.id for row in rest.rows], rest.summary.next) == (["web-2"], "")


async def test_the_overview_has_the_problems(world: World) -> None:
    await world.client.register(instance(1, CRITICAL, "refused"))
    await world.client.register(instance(2, name="api"))
    response = await world.console.get_overview()
    assert [(problem.service, problem.usable, problem.instances, problem.reason) for problem in response.problems] == [
        ("web", 0, 1, "refused")
    ]
    assert (response.problem_count, response.services.passing, response.services.critical, response.nodes.passing) == (1, 1, 1, 2)


async def test_maintenance_is_reported_separately_only_on_request(world: World) -> None:
    for number, name, status in ((1, "mail", PASSING), (2, "web", PASSING), (3, "web", PASSING), (4, "web", CRITICAL)):
        registration = instance(number, status, "refused", name)
        await world.client.register(registration)
        if status is PASSING:
            check = Check(f"n{number}", "_node_maintenance", "Node Maintenance Mode", CRITICAL, notes="new disk")
            await world.client.register(Registration(registration.node, checks=(check,)))

    async def services(*, separate: bool) -> list[tuple[str, int, str]]:
        response = await world.console.list_service_health(Services(window={"sort": "name"}, separate_maintenance=separate))
        return [(row.name, row.state, row.reason) for row in response.rows]

    assert await services(separate=False) == [("mail", HEALTH_STATE_CRITICAL, "new disk"), ("web", HEALTH_STATE_CRITICAL, "new disk")]
    assert await services(separate=True) == [("mail", HEALTH_STATE_MAINTENANCE, "new disk"), ("web", HEALTH_STATE_CRITICAL, "refused")]
    assert (await world.console.get_overview()).problem_count == 2
    overview = await world.console.get_overview(separate_maintenance=True)
    assert [(each.service, each.in_maintenance) for each in overview.problems] == [("web", 2)]
    first, *nodes = overview.maintenance
    assert (first.service, sorted((each.node, each.instances) for each in nodes)) == ("mail", [("n1", 1), ("n2", 1), ("n3", 1)])
    assert (await world.console.find("mail")).hits[0].state == HEALTH_STATE_CRITICAL
    assert (await world.console.find("mail", separate_maintenance=True)).hits[0].state == HEALTH_STATE_MAINTENANCE


@pytest.mark.ci
async def test_a_change_is_in_the_list_in_the_overview_and_in_the_history(world: World) -> None:
    console, everything = world.console, console_pb2.ListChangesRequest()
    await world.client.register(instance(1))
    before = await console.list_changes(everything)
    options = ReadOptions(wait_index=before.meta.index, wait_s=20.0)
    waiting = asyncio.create_task(console.list_changes(console_pb2.ListChangesRequest(service="web"), options))
    await world.until(lambda: bool(world.role.driver.publications._waiting))
    assert not waiting.done()
    await world.client.register(instance(1, CRITICAL, "refused"))
    change = (await waiting).rows[0]
    assert (change.id, change.before, change.after, change.detail) == ("web-http", HEALTH_STATE_PASSING, HEALTH_STATE_CRITICAL, "refused")
    assert (await console.get_overview()).changes[0] == change
    history = await console.get_service_history(console_pb2.GetServiceHistoryRequest(service="web", last_ms=1))
    assert history.steps[-1].instances.critical == 1
    for number in range(2, 9):
        await world.client.register(instance(number))
    assert len((await console.get_overview()).changes) == console_servicer.LATEST_CHANGES


@pytest.mark.ci
async def test_what_would_be_left_without_a_node(world: World) -> None:
    for registration in (instance(1), instance(2), instance(1, name="only"), instance(1, CRITICAL, name="half"), instance(2, name="half")):
        await world.client.register(registration)
    response = await world.console.get_node_impact("N1")
    assert [(each.service, each.usable, each.left) for each in response.services] == [("only", 1, 0), ("half", 1, 1), ("web", 2, 1)]
    assert not (await world.console.get_node_impact("absent")).services
    response = await world.console.get_node_impact("n1", service="web", service_id="WEB-1")
    assert [(each.service, each.usable, each.left) for each in response.services] == [("web", 2, 1)]


async def test_the_impact_does_not_change_the_spelling_of_a_service(world: World) -> None:
    for registration in (instance(1, name="Web"), instance(2, name="web")):
        await world.client.register(registration)
    assert [each.service for each in (await world.console.get_node_impact("n2")).services] == ["Web"]
    assert [row.name for row in (await world.console.list_service_health(Services())).rows] == ["Web"]


async def test_the_best_hit_is_first(world: World) -> None:
    for registration in (instance(1), instance(2, name="web-api"), instance(3, name="cobweb")):
        await world.client.register(registration)
    for key in (b"web", b"app/Web", b"other"):
        await world.role.writes.write(op("set", key, b"x"))
    hits = (await world.console.find("Web", 100)).hits
    assert [(hit.kind, hit.name, hit.id) for hit in hits] == [
        ("service", "web", ""),
        ("key", "web", ""),
        ("service", "web-api", ""),
        ("instance", "web", "web-1"),
        ("instance", "web-api", "web-api-2"),
        ("service", "cobweb", ""),
        ("instance", "cobweb", "cobweb-3"),
        ("key", "app/Web", ""),
    ]
    assert hits[3].state == HEALTH_STATE_PASSING
    assert [(hit.kind, hit.name, hit.detail) for hit in (await world.console.find("10.0.0.3")).hits] == [
        ("node", "n3", "10.0.0.3"),
        ("instance", "cobweb", "10.0.0.3:80"),
    ]
    assert [(hit.kind, hit.name, hit.id, hit.detail) for hit in (await world.console.find("eu", 1)).hits] == [("tag", "cobweb", "eu", "1")]


async def test_metadata_and_the_service_of_a_query_are_found_after_all_names(world: World) -> None:
    service = Service("shop-1", "shop", meta={"version": "2", "team": "Payments"})
    await world.client.register(Registration(Node("n1", "10.0.0.1", meta={"owner": "payments"}), service=service))
    await world.role.writes.write(op("set", b"app/payments", b"x"))
    await world.role.writes.write(session(SESSION, "n1"))
    for number, name in enumerate(("nearest", "payments-eu", "")):
        query = PreparedQuery(f"{QUERY}{number}", name, SESSION, service=ServiceQuery("payments"))
        await world.role.writes.write(SetQuery(query, create=True))
    assert [(hit.kind, hit.name, hit.id, hit.detail) for hit in (await world.console.find("payments")).hits] == [
        ("query", "payments-eu", f"{QUERY}1", "payments"),
        ("key", "app/payments", "", ""),
        ("node", "n1", "", "owner=payments"),
        ("instance", "shop", "shop-1", "team=Payments"),
        ("query", "nearest", f"{QUERY}0", "payments"),
    ]
    assert [hit.id for hit in (await world.console.find("team=pay")).hits] == ["shop-1"]


async def test_a_lock_says_who_holds_the_key(world: World) -> None:
    await world.client.register(instance(1))
    await world.role.writes.write(session(SESSION, "n1", name="worker-3", ttl="15s"))
    for key in (b"a", b"b", b"\xff"):
        await world.role.writes.write(op("lock", key, session=SESSION))
    response = await world.console.list_locks(console_pb2.ListLocksRequest(limit=2))
    assert ([lock.key for lock in response.rows], response.total, response.next) == ([b"a", b"b"], 3, b"b")
    assert (response.rows[0].name, response.rows[0].node, response.rows[0].ttl_ms, response.rows[0].lock_index) == (
        "worker-3",
        "n1",
        15_000,
        1,
    )
    index = response.rows[0].modify_index
    assert response.rows[0].since_ms == index, "the time of the log here: a millisecond for each entry"
    rest = await world.console.list_locks(console_pb2.ListLocksRequest(after=response.next, query="WORKER"))
    assert ([lock.key for lock in rest.rows], rest.total, rest.next) == ([b"\xff"], 3, b"")


async def test_wrong_requests_are_refused_and_the_field_named(world: World) -> None:
    console, too_many = world.console, 1001
    for call, field in (
        (console.list_service_health(Services(window={"sort": "best"})), "sort"),
        (console.list_service_health(Services(window={"state": 9})), "state"),
        (console.list_node_health(console_pb2.ListNodeHealthRequest(window={"after": "x"})), "after"),
        (console.list_service_health(Services(), ReadOptions(filter="Name == web")), "filter"),
        (console.list_instances(Instances()), "service"),
        (console.get_node_impact(""), "node"),
        (console.list_changes(console_pb2.ListChangesRequest(kind=9)), "kind"),
        (console.list_changes(console_pb2.ListChangesRequest(limit=too_many)), "limit"),
        (console.get_service_history(console_pb2.GetServiceHistoryRequest()), "service"),
        (console.list_locks(console_pb2.ListLocksRequest(limit=too_many)), "limit"),
        (console.find(" "), "query"),
        (console.find("web", too_many), "limit"),
    ):
        with pytest.raises(BadRequest) as refused:
            await call
        assert refused.value.field == field


@pytest.fixture
async def guarded(tmp_path: Path) -> AsyncIterator[World]:
    world = await start(settings(tmp_path))
    for registration in (instance(1), instance(2, CRITICAL), instance(2, CRITICAL, name="api"), instance(3, name="api")):
        await world.role.writes.write(registration)
    await world.role.writes.write(op("lock", b"app/lock", session=SESSION))
    yield world
    await stop(world.task)


async def test_what_a_token_may_not_see_is_not_counted(guarded: World) -> None:
    secret = await token(guarded, 'service "api" { policy = "read" } node "n3" { policy = "read" }')
    console = guarded.console
    with acting_for(secret):
        services, nodes = await console.list_service_health(Services()), await console.list_node_health(console_pb2.ListNodeHealthRequest())
        assert [(row.name, row.instances.passing, row.instances.critical) for row in services.rows] == [("api", 1, 0)]
        assert (services.summary.total, services.summary.counts.passing) == (1, 1)
        assert [(row.name, row.instances) for row in nodes.rows] == [("n3", 1)]
        overview = await console.get_overview()
        assert (overview.problem_count, overview.services.passing, overview.nodes.passing) == (0, 1, 1)
        assert [row.node for row in (await console.list_instances(Instances(service="api"))).rows] == ["n3"]
        hidden = await console.list_instances(Instances(node="n2"))
        assert [*hidden.rows, *hidden.node_checks, *hidden.tags] == []
        assert hidden.summary.total == 0
        assert not (await console.get_node_impact("n2")).services
        assert {hit.kind for hit in (await console.find("n")).hits} == {"node"}
        assert not (await console.find("10.0.0.2")).hits
        assert not (await console.find("web")).hits
        assert (await console.list_locks(console_pb2.ListLocksRequest())).total == 0
        changes = (await console.list_changes(console_pb2.ListChangesRequest())).rows
        assert {(change.node, change.service) for change in changes} == {("n3", ""), ("n3", "api")}
        assert len(overview.changes) == len(changes)


async def test_queries_and_services_that_are_gone_need_the_permission_to_read_them(guarded: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(console_servicer, "now_ms", lambda: 1000)  # the time of the log here
    write = guarded.role.writes.write
    for number, name in enumerate(("open", "secret")):
        await write(SetQuery(PreparedQuery(f"{QUERY}{number}", name, service=ServiceQuery("shop")), create=True))
        await write(instance(9, name=name))
    await write(Registration(Node("n9", "10.0.0.9"), checks=(Check("n9", "serfHealth", "gossip", CRITICAL),)))
    await write(Deregistration("n9"))
    rules = 'node_prefix "" { policy = "read" } service "open" { policy = "read" } query "open" { policy = "read" }'
    with acting_for(await token(guarded, rules)):
        assert [hit.name for hit in (await guarded.console.find("shop")).hits] == ["open"]
        overview = await guarded.console.get_overview()
    assert ([(each.service, each.node) for each in overview.gone], overview.gone_count, overview.well_since_ms) == ([("open", "n9")], 1, 0)


async def test_a_lock_without_the_permission_to_its_session_shows_only_the_key(guarded: World) -> None:
    with acting_for(await token(guarded, 'key_prefix "app/" { policy = "read" }')):
        (lock,) = (await guarded.console.list_locks(console_pb2.ListLocksRequest())).rows
        assert (lock.key, lock.node, lock.ttl_ms) == (b"app/lock", "", 0)
        assert (await guarded.console.list_locks(console_pb2.ListLocksRequest(query="n1"))).total == 0


@pytest.mark.parametrize(("level", "hides"), [("read", True), ("list", False)])
async def test_an_answer_says_if_the_key_list_policy_hides_keys(tmp_path: Path, level: str, hides: bool) -> None:
    world = await start(settings(tmp_path, key_list_policy=True))
    try:
        with acting_for(await token(world, f'key_prefix "" {{ policy = "{level}" }}')):
            responses = await world.console.list_locks(console_pb2.ListLocksRequest()), await world.console.find("app")
        assert [each.hides_keys for each in responses] == [hides, hides]
    finally:
        await stop(world.task)


async def test_find_says_if_it_has_not_searched_within_all_keys(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scans, "MAX_KEYS", 1)
    found = []
    for key in (b"a", b"b/needle"):
        await world.role.writes.write(KeyOperation(KeyVerb.SET, key))
        response = await world.console.find("needle")
        found.append((len(response.hits), response.too_many_keys))
    assert found == [(0, False), (0, True)]


async def test_a_check_with_a_definition_in_the_catalog_is_one_that_no_agent_runs(world: World) -> None:
    definitions = {"plain": {}, "tcp": {"tcp": "10.0.0.1:80"}, "timed": {"interval_s": 1.0}, "ttl": {"ttl_s": 5.0}}
    checks = tuple(Check("n1", name, name, PASSING, definition=CheckDefinition(**fields)) for name, fields in definitions.items())
    await world.client.register(instance(1))
    await world.client.register(Registration(Node("n1", "10.0.0.1"), checks=checks))
    response = await world.console.list_instances(Instances(node="n1"))
    for shown in (response.node_checks, response.rows[0].checks):
        assert [check.id for check in shown if check.not_run] == ["tcp", "ttl"]


async def test_among_too_many_keys_find_uses_the_prefix_as_written_and_in_lower_case(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scans, "MAX_KEYS", 1)
    for key in (b"A", b"Shop/a", b"shop/b"):
        await world.role.writes.write(KeyOperation(KeyVerb.SET, key))
    assert [hit.name for hit in (await world.console.find("Shop/")).hits] == ["Shop/a", "shop/b"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("method", "arguments", "command"),
    [
        ("find", ("web", 10), Registration(instance(1).node, service=Service("web-1", "web", tags=("eu",), port=81))),
        ("find", ("web", 10), op("set", b"web", b"x")),
        ("find", ("web", 10), SetQuery(PreparedQuery(f"{QUERY}1", "web", service=ServiceQuery("web")), create=True)),
        ("get_overview", (), op("set", b"web", b"x")),
        ("count_unrun_checks", (), session(SESSION, "n1")),
    ],
)
async def test_the_index_of_a_list_rises_with_every_record_that_it_shows(world, method, arguments, command):
    await world.client.register(instance(1))
    read = getattr(world.console, method)
    before = await read(*arguments)
    await world.role.writes.write(command)
    assert (await read(*arguments)).meta.index > before.meta.index


@pytest.mark.ci
async def test_a_history_is_shown_if_the_token_may_read_only_an_earlier_spelling_of_a_node(
    guarded: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(console_servicer, "now_ms", lambda: 1000)
    for registration in (instance(7), instance(7, CRITICAL), Registration(Node("N7", "10.0.0.77"))):
        await guarded.role.writes.write(registration)
    with acting_for(await token(guarded, 'node "n7" { policy = "read" } service "web" { policy = "read" }')):
        history = await guarded.console.get_service_history(console_pb2.GetServiceHistoryRequest(service="web"))
    assert history.steps[-1].instances == console_pb2.StateCounts()


@pytest.mark.ci
async def test_the_overview_wakes_immediately_for_health_and_after_a_delay_for_keys(world):
    await world.client.register(instance(1))
    options = ReadOptions(wait_index=(await world.console.get_overview()).meta.index)
    await world.role.writes.write(op("set", b"web", b"x"))
    with stopped_clock():
        waiting = asyncio.ensure_future(world.console.get_overview(options))
        await skip(1)
        assert not waiting.done()
        await skip(2)
    assert (await waiting).meta.index > options.wait_index
    await world.client.register(instance(1, CRITICAL))
    with stopped_clock():
        assert (await world.console.get_overview(options)).problem_count
