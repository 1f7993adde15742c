"""Registrations, lists and sessions on virtual nodes: validation, limits and permissions."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from rostra.catalog.agentless import writes
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.virtual_nodes import NO_RUNNER
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.role_clients.calls import OneServer
from rostra.common.role_clients.heartbeat_outbox import HeartbeatOutbox
from rostra.common.rpc import pages
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Busy, Conflict, NotFound, PermissionDenied, Unavailable, Unsupported
from rostra.gateway.grpc_port.replica_servicer import ReplicaAgent
from rostra.v1.agent_pb2 import WaitForLocalServiceRequest
from tests.support.virtual_time import in_virtual_time

from ..guarded import settings, token
from .leader import active, leading, ttl

URL = "http://10.0.0.1/health?user=a@b"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("field", "check", "service"),
    [
        ("Address", ttl(), {"address": ""}),
        ("Name", ttl(), {"name": "Consul"}),
        ("CheckID", ttl(check_id="serfHealth"), {}),
        ("TTL", ttl(interval_ms=1000), {}),
        ("Args", active(args=["true"]), {}),
        ("DockerContainerID", active(args=["true"], docker_container_id="c"), {}),
        ("AliasService", active(alias_service="db"), {}),
        ("OSService", active(os_service="db"), {}),
        ("GRPC", active(grpc="unix:///run/app.sock"), {}),
        ("Body", active(http=URL, body="secret"), {}),
        ("HTTP", active(http="http://user:secret@10.0.0.1/"), {}),
        ("Header", active(http=URL, header={"Authorization": {"values": ["secret"]}}), {}),
    ],
)
@in_virtual_time
async def test_an_error_names_the_field_and_changes_nothing(field: str, check: dict[str, Any], service: dict[str, Any]) -> None:
    async with leading() as world:
        with pytest.raises(BadRequest, match=field) as raised:
            await world.register("a", check, **service)
        assert raised.value.field == field
        assert not world.store.nodes


@in_virtual_time
async def test_an_active_check_without_a_runner_is_critical_and_says_why() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        await world.register("a", active(http=URL, header={"user-agent": {"values": ["probe"]}}))
        (check,) = world.store.checks
        assert (check.status.value, check.output) == ("critical", NO_RUNNER)
        assert check.definition.deregister_critical_service_after_s == 72 * 3600


@in_virtual_time
async def test_a_repeated_registration_keeps_the_status_and_writes_only_changes() -> None:
    async with leading() as world:
        await world.register("a", ttl())
        assert world.consensus.proposals[-1].level == 7
        await world.beat("a", "WARNING")
        await world.call("register_check", check=ttl() | {"name": "extra", "service_id": "a"})
        index = world.consensus.last_index
        await world.register("a", ttl())
        assert world.consensus.last_index == index
        await world.register("a", ttl(), tags=["new"])
        assert [check.service_tags for check in world.store.checks] == [("new",)] * 2
        await world.register("a", ttl(), replace=True)
        assert world.statuses() == ["warning"]


@in_virtual_time
async def test_an_id_moves_only_from_a_failed_instance() -> None:
    async with leading() as world:
        first, second = await asyncio.gather(*(world.register("a", ttl(), address=f"10.0.0.{n}") for n in (1, 2)), return_exceptions=True)
        assert (first, type(second)) == (None, Conflict)
        await world.call("set_maintenance", service_id="a", enable=True)
        with pytest.raises(Conflict, match="client_address"):
            await world.register("A", ttl(), address="10.0.0.2")
        with pytest.raises(Conflict, match="CheckID"):
            await world.register("b", ttl(check_id="SERVICE:A"))
        await asyncio.sleep(11)
        await world.beat("a", "CRITICAL")
        await world.register("a", ttl(), address="10.0.0.2")
        assert ([each.address for each in world.store.services], world.statuses()) == (["10.0.0.2"], ["passing"])


@in_virtual_time
async def test_an_ordinary_node_with_the_same_name_is_left_alone() -> None:
    async with leading() as world:
        await world.client.register(Registration(Node("Agentless", "10.0.0.9")))
        with pytest.raises(Conflict, match="not a virtual node"):
            await world.register("a")
        with pytest.raises(Unsupported):
            await world.call("create_session")


@pytest.mark.parametrize(("kind", "fields"), [("deregister_service", {"service_id": "a"}), ("deregister_check", {"check_id": "service:a"})])
@in_virtual_time
async def test_a_retried_deregistration_succeeds_and_is_applied_once(kind: str, fields: dict[str, Any]) -> None:
    async with leading() as world:
        await world.register("a", ttl())
        for _ in range(2):
            await world.call(kind, request_id=b"1" * 16, **fields)
        with pytest.raises(NotFound):
            await world.call(kind, **fields)
        await world.register("a", ttl())
        await world.call(kind, request_id=b"1" * 16, **fields)
        assert world.statuses() == ["passing"]


@pytest.mark.ci
@pytest.mark.parametrize("setting", ["max_instances", "max_nodes"])
@in_virtual_time
async def test_a_limit_holds_for_concurrent_requests_and_refuses_only_new_entries(setting: str) -> None:
    async with leading(**{setting: 2}) as world:
        results = await asyncio.gather(*(world.register("a", client=f"10.0.0.{n}") for n in range(1, 5)), return_exceptions=True)
        assert [isinstance(each, Busy) and setting in str(each) for each in results] == [False, False, True, True]
        await world.register("a", client="10.0.0.1", port=81)
        await world.call("deregister_service", "10.0.0.1", service_id="a")
        await asyncio.sleep(20)
        await world.register("a", client="10.0.0.3")
    async with leading(**{setting: 0}) as world:
        with pytest.raises(BadRequest, match=setting):
            await world.register("a")


@in_virtual_time
async def test_checks_are_limited_for_an_instance_and_for_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writes, "MAX_ACTIVE_CHECKS", 1)
    async with leading() as world:
        await world.register("a", *[ttl()] * 16)
        await world.call("set_maintenance", service_id="a", enable=True)
        with pytest.raises(Busy, match="16 checks"):
            await world.register("a", ttl())
        await world.register("b", active(http=URL))
        await world.register("b", active(tcp="10.0.0.1:80"))
        with pytest.raises(Busy, match="active checks"):
            await world.register("c", active(http=URL))
        await world.register("c", active(http=URL), client="10.0.0.1")


@pytest.mark.parametrize(("kind", "field"), [("services", "id"), ("checks", "service_id")])
@in_virtual_time
async def test_pages_list_each_entry_of_the_callers_node_once(kind: str, field: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pages, "PAGE_BYTES", 1)
    async with leading() as world:
        for name in "aBc":
            await world.register(name, ttl())
        await world.register("other", ttl(), client="10.0.0.1")
        found = pages.all_pages(lambda after: world.call(f"list_{kind}", paged=True, after=after))
        assert [[getattr(each, field) for each in getattr(page, kind)] async for page in found] == [["a"], ["B"], ["c"]]


@in_virtual_time
async def test_a_session_keeps_its_node_and_depends_only_on_the_applications_checks() -> None:
    async with leading() as world:
        request = {"request_id": b"1" * 16, "session": {"node_checks": ["serfHealth"]}}
        created = await world.call("create_session", **request)
        assert world.consensus.proposals[-1].level < 7
        assert await world.call("create_session", **request) == created
        await asyncio.sleep(30)
        await world.register("a", ttl())
        await world.call("create_session", session={"service_checks": [{"id": "service:a"}]})
        await asyncio.sleep(16)
        assert [(each.id, each.node, each.node_checks) for each in world.store.sessions] == [(created.id, "agentless", ())]
        with pytest.raises(BadRequest, match="TTL"):
            await world.call("create_session", session={"ttl": "1s"})


async def test_a_token_reaches_only_its_own_service(tmp_path: Path) -> None:
    async with leading(settings(tmp_path, denies_by_default=True)) as world:
        with acting_for(await token(world, 'service "web" { policy = "write" }')):
            await world.register("a", ttl(3600))
            await world.beat("a")
            with pytest.raises(Unsupported, match="session:write"):
                await world.call("create_session")
        with acting_for(await token(world, 'service "db" { policy = "write" }')):
            denied = await asyncio.gather(
                world.register("b"),
                world.register("A", name="db"),
                world.register("b", ttl(check_id="service:A"), name="db"),
                world.beat("A", "CRITICAL"),
                world.call("register_check", check=ttl() | {"name": "extra", "service_id": "a"}),
                world.call("deregister_service", service_id="a"),
                world.call("deregister_check", check_id="service:a"),
                world.call("set_maintenance", service_id="a", enable=True),
                world.call("list_services", service_id="a"),
                world.call("list_checks", concerning=["a"]),
                world.call("wait_for_service", known={"id": "a"}),
                return_exceptions=True,
            )
            assert {type(each) for each in denied} == {PermissionDenied}
            assert not (await world.call("list_services")).services
            assert not (await world.call("list_checks")).checks
        assert world.statuses() == ["passing"]


@in_virtual_time
async def test_a_replica_repeats_a_blocking_read_whose_server_has_failed() -> None:
    class FailingOnce(OneServer):
        has_failed = False

        async def call_with_retries(self, attempt: Any, repeat: Any) -> Any:
            if not self.has_failed:
                self.has_failed = True
                raise Unavailable("connection reset")
            return await super().call_with_retries(attempt, repeat)

    async with leading() as world:
        await world.register("a")
        (known,) = (await world.call("list_services")).services
        replica = ReplicaAgent(None, None, HeartbeatOutbox(AgentlessClient(FailingOnce(world.channel)), 10.0))
        response = await replica.WaitForLocalService(WaitForLocalServiceRequest(known=known, timeout_ms=60_000), None)
        assert response.service == known
