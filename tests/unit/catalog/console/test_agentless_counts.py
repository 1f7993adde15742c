"""What status, explain and the console are told about virtual nodes."""

from __future__ import annotations

from unittest.mock import AsyncMock

from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.console.unrun import UnrunChecks
from rostra.catalog.core.assignments import Assignment, Assignments
from rostra.common.access.caller import unrestricted
from rostra.common.model.catalog import EXTERNAL_NODE, Registration, maintenance_check_id
from rostra.common.model.check_kinds import CheckDefinition
from rostra.common.model.virtual_nodes import virtual_node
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
