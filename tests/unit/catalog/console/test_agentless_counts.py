"""What status, explain and the console receive about virtual nodes."""

import random
from unittest.mock import AsyncMock, Mock, patch

from msgspec.structs import replace

from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.console.agentless import count_agentless
from rostra.catalog.console.unrun_checks import UnrunChecks
from rostra.catalog.core.assignments import Assignment, Assignments
from rostra.common.access.caller import unrestricted
from rostra.common.model.catalog import EXTERNAL_NODE, Deregistration, Registration, maintenance_check_id
from rostra.common.model.check_kinds import CheckDefinition
from rostra.common.model.sessions import DestroySession
from rostra.common.model.virtual_nodes import UNCONFIRMED, is_virtual, virtual_node
from rostra.v1.catalog_stream_pb2 import TrackReplicasResponse
from rostra.v1.console_pb2 import AgentlessCounts

from ..helpers import ID_1, ID_2, Book, check, registration, service, session

NODE = virtual_node("10.0.0.7")
TCP = check("tcp", service_id="web", definition=CheckDefinition(tcp="10.0.0.7:80", interval_s=10))
TTL = check("ttl", service_id="web", definition=CheckDefinition(ttl_s=10))


async def counted(*commands):
    book = Book()
    for command in commands:
        book.ok(command)
    return await UnrunChecks(lambda: book.state.store, AgentlessSettings(), AsyncMock(return_value=TrackReplicasResponse())).count(
        unrestricted()
    )


async def test_active_checks_of_virtual_nodes_count_even_if_there_never_was_a_runner():
    ordinary = registration("agentless-ordinary", meta=EXTERNAL_NODE, service=service(), checks=(TCP,))
    assert not (await counted(ordinary)).ListFields()
    found = await counted(ordinary, Registration(NODE, service=service(), checks=(TCP, TTL)))
    assert (found.count, found.node, found.check_id) == (1, NODE.name, "tcp")
    assert "external_checks.allow" in found.reason


def test_a_ttl_check_needs_no_runner():
    assert Assignments(Book().state.store, unrestricted()).of(NODE, TTL) == Assignment()


async def test_records_that_outlive_their_application_are_counted():
    found = await counted(
        Registration(NODE, service=service(), checks=(TTL,)),
        Registration(NODE, service=service("bare"), checks=(check(maintenance_check_id("bare"), service_id="bare"),)),
        session(ID_1, NODE.name, ttl="10s"),
        session(ID_2, NODE.name, ttl="0s"),
    )
    assert found.agentless == AgentlessCounts(instances=2, unchecked_instances=1, endless_sessions=1)


async def test_the_counters_equal_a_scan_after_any_change():
    rng, book, nodes = random.Random(1), Book(), (NODE, NODE, replace(NODE, meta={}), virtual_node("10.0.0.8"))
    store, hidden = book.state.store, Mock(hides_any=lambda resource: True)
    for _ in range(400):
        node, name, session_id = rng.choice(nodes), rng.choice(("web", "Db")), rng.choice((ID_1, ID_2))
        one = replace(rng.choice((TCP, TTL, check(maintenance_check_id(name), notes=UNCONFIRMED))), service_id=name)
        commands = [
            *[Registration(node, service=service(name), checks=checks) for checks in ((), (one,), (one,))],
            Deregistration(node.name, rng.choice((name, name, ""))),
            Deregistration(node.name, check_id=one.check_id),
            session(session_id, node.name, ttl=rng.choice(("", "10s"))),
            DestroySession(session_id),
        ]
        book.do(rng.choice(commands))
        found = [store.checks_of(*key) for key in store.services.keys() if is_virtual(store.nodes.get(key[0]))]  # noqa: SIM118
        assert (
            await count_agentless(store, unrestricted())
            == await count_agentless(store, hidden)
            == AgentlessCounts(
                instances=len(found),
                unchecked_instances=sum(all(each.notes for each in checks) for checks in found),
                unconfirmed_instances=sum(any(each.notes for each in checks) for checks in found),
                endless_sessions=sum(not each.ttl and is_virtual(store.nodes.get(each.node)) for each in store.sessions),
            )
        )
        assert sorted(store.runner_checks) == [(each.node, "tcp") for each in store.checks if each.check_id == "tcp"]


async def test_an_idle_server_reads_no_record():
    book = Book()
    book.ok(Registration(NODE, service=service(), checks=(TCP, TTL)))
    store = book.state.store
    unrun = UnrunChecks(lambda: store, AgentlessSettings(), AsyncMock(return_value=TrackReplicasResponse()))
    first = await unrun.count(unrestricted())
    with patch.multiple(store, nodes=None, services=None, checks=None, runner_checks=None):
        assert await unrun.count(unrestricted()) == first
    book.deregister(NODE.name, check_id="tcp")
    assert (first.count, (await unrun.count(unrestricted())).count) == (1, 0)
