"""AgentService and EventService with access control: each method needs the right that Consul's endpoint needs."""

import asyncio
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from rostra.common.model.events import Event, encode_event
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, NotFound, PermissionDenied
from rostra.v1 import agent_pb2, catalog_pb2, event_pb2

from .guarded_node import RULES, Node, guarded_node
from .registrations import check, registration

PROXY_OF_DB = catalog_pb2.Service(id="w3", name="web", kind="connect-proxy", proxy_json='{"DestinationServiceName":"db"}')


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    async with guarded_node(tmp_path) as node:
        yield node


def services(**fields: Any) -> agent_pb2.ListLocalServicesRequest:
    return agent_pb2.ListLocalServicesRequest(**fields)


def heartbeat(check_id: str) -> agent_pb2.UpdateTtlRequest:
    return agent_pb2.UpdateTtlRequest(check_id=check_id, status=catalog_pb2.HEALTH_STATUS_PASSING)


@pytest.mark.parametrize(
    ("method", "request_", "permitted"),
    [
        ("GetSelf", agent_pb2.GetSelfRequest(), {"agent", "agent-reader"}),
        ("GetHost", agent_pb2.GetHostRequest(), {"operator", "operator-reader"}),
        ("Join", agent_pb2.AgentServiceJoinRequest(), {"agent"}),
        ("Leave", agent_pb2.AgentServiceLeaveRequest(), {"agent"}),
        ("Reload", agent_pb2.ReloadRequest(), {"agent"}),
        ("SetToken", agent_pb2.SetTokenRequest(type="default"), {"agent"}),
        ("ForceLeave", agent_pb2.AgentServiceForceLeaveRequest(), {"operator"}),
        ("SetMaintenance", agent_pb2.SetMaintenanceRequest(enable=True), {"node"}),
        ("SetMaintenance", agent_pb2.SetMaintenanceRequest(service_id="w1", enable=True), {"web", "writer"}),
        ("ListLocalServices", services(service_id="w1"), {"web", "web-reader", "reader", "writer"}),
        ("ListLocalServices", services(service_id="absent"), set(RULES)),
        ("ListLocalServices", services(service_name="web"), {"web", "web-reader", "reader", "writer"}),
        ("ListLocalServices", services(service_name="absent"), {"reader", "writer"}),
        ("ListLocalChecks", agent_pb2.ListLocalChecksRequest(concerning=["w1"]), {"web", "web-reader", "reader", "writer"}),
        ("RegisterService", registration("w2", "web"), {"web", "writer"}),
        ("RegisterService", registration("d1", "web"), {"writer"}),
        ("RegisterService", agent_pb2.RegisterServiceRequest(service=PROXY_OF_DB), {"writer"}),
        ("RegisterService", registration("w1", "web", "db-alive"), {"writer"}),
        ("RegisterService", registration("w1", "web", "disk"), set()),
        ("RegisterCheck", check("new"), {"node"}),
        ("RegisterCheck", check("new", "w1"), {"web", "writer"}),
        ("RegisterCheck", check("disk", "w1"), set()),
        ("RegisterCheck", check("db-alive"), set()),
        ("UpdateTtl", heartbeat("disk"), {"node"}),
        ("UpdateTtl", heartbeat("web-alive"), {"web", "writer"}),
    ],
)
async def test_each_method_needs_its_permission(node: Node, method: str, request_: Any, permitted: set[str]) -> None:
    permitted = {*permitted, "everything"}
    for secret in RULES.keys() - permitted:
        before = node.driver.state.checks(), node.driver.state.services()
        assert not await node.may(secret, method, request_), secret
        assert (node.driver.state.checks(), node.driver.state.services()) == before
    assert node.agent.done == []
    for secret in permitted:
        assert await node.may(secret, method, request_), secret


async def test_removals_need_the_right_to_write(node: Node) -> None:
    for secret, method, request in (
        ("web", "DeregisterCheck", agent_pb2.DeregisterCheckRequest(check_id="web-alive")),
        ("node", "DeregisterCheck", agent_pb2.DeregisterCheckRequest(check_id="disk")),
        ("web", "DeregisterService", agent_pb2.DeregisterServiceRequest(service_id="w1")),
    ):
        for other in ("web-reader", "reader", "agent", "node-reader", "none", ""):
            assert not await node.may(other, method, request)
        assert await node.may(secret, method, request)
    assert list(node.driver.state.services()) == ["d1"]
    assert list(node.driver.state.checks()) == ["db-alive"]


async def test_a_narrow_token_learns_that_an_id_is_unknown(node: Node) -> None:
    for method, request in (
        ("DeregisterService", agent_pb2.DeregisterServiceRequest(service_id="absent")),
        ("DeregisterCheck", agent_pb2.DeregisterCheckRequest(check_id="absent")),
        ("SetMaintenance", agent_pb2.SetMaintenanceRequest(service_id="absent")),
        ("UpdateTtl", heartbeat("absent")),
        ("WaitForLocalService", agent_pb2.WaitForLocalServiceRequest(known=catalog_pb2.Service(id="absent"))),
    ):
        for secret in ("reader", "web", "none"):
            with pytest.raises(NotFound, match=r"(?i)unknown (service|check) ID"):
                await node.call(secret, method, request)
    with pytest.raises(BadRequest, match="does not exist"):
        await node.call("web", "RegisterCheck", check("new", "absent"))


async def test_an_unknown_id_does_not_show_the_checks_of_the_node(node: Node) -> None:
    for concerning in (["absent"], [""]):
        found = await node.call("web", "ListLocalChecks", agent_pb2.ListLocalChecksRequest(concerning=concerning))
        assert list(found.checks) == []


async def test_lists_have_what_the_token_may_read_and_filters_see_no_more(node: Node) -> None:
    async def listed(secret: str, **fields: Any) -> tuple[list[str], list[str]]:
        found = await node.call(secret, "ListLocalServices", services(**fields))
        checks = await node.call(secret, "ListLocalChecks", agent_pb2.ListLocalChecksRequest())
        return [each.id for each in found.services], [each.check_id for each in checks.checks]

    assert await listed("reader") == (["d1", "w1"], ["db-alive", "web-alive"])
    assert await listed("web") == (["w1"], ["web-alive"])
    assert await listed("web", filter="Service == db") == ([], ["web-alive"])
    assert await listed("node-reader") == ([], ["disk"])
    assert await listed("") == ([], [])


async def test_the_health_of_a_service_includes_the_checks_of_the_node(node: Node) -> None:
    """As in Consul 1.8.7: otherwise a load balancer would use a node in maintenance."""
    found = await node.call("web-reader", "ListLocalChecks", agent_pb2.ListLocalChecksRequest(concerning=["w1"]))
    assert [each.check_id for each in found.checks] == ["disk", "web-alive"]


async def test_a_waiting_request_is_refused_when_its_token_has_lost_the_right(node: Node) -> None:
    known = (await node.call("web", "ListLocalServices", services(service_id="w1"))).services[0]
    request = agent_pb2.WaitForLocalServiceRequest(known=known, timeout_ms=20_000)
    waiting = asyncio.create_task(node.call("web", "WaitForLocalService", request))
    logs = node.servicer.StreamLogs(agent_pb2.StreamLogsRequest(level="trace"), None)
    with acting_for("agent"):
        line = asyncio.ensure_future(anext(logs))
    await asyncio.sleep(0)
    node.tokens.set("web", "")
    node.tokens.remove("agent")
    await node.call("writer", "RegisterService", registration("w1", "web", "another"))
    logging.getLogger("rostra.local").warning("a secret")
    async with asyncio.timeout(60):
        for task in (waiting, line):
            with pytest.raises(PermissionDenied):
                await task


async def test_events_are_sent_to_those_who_may_read_them(node: Node) -> None:
    async def fire(name: str, number: int) -> None:
        await node.log.receive(*encode_event(Event(f"00000000-0000-0000-0000-{number:012}", name)), number)

    async def names(stream: Any) -> list[str]:
        return [event.name for event in (await anext(stream)).events]

    await fire("deploy", 1)
    await fire("secret", 2)
    streams = {}
    for secret, expected in (("deploys", ["deploy"]), ("none", []), ("", [])):
        with acting_for(secret):
            streams[secret] = node.events.WatchEvents(event_pb2.WatchEventsRequest(), None)
            assert await names(streams[secret]) == expected
    with acting_for("deploys"):
        later = asyncio.ensure_future(names(streams["deploys"]))
        await asyncio.sleep(0)
        await fire("secret", 3)
        await fire("deploy", 4)
        async with asyncio.timeout(60):
            assert await later == ["deploy"]
        node.tokens.remove("deploys")
        await fire("deploy", 5)
        with pytest.raises(PermissionDenied, match=r"^ACL not found$"):
            await names(streams["deploys"])
