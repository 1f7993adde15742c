"""Registering again restores what another client has changed in the catalog, and otherwise writes nothing."""

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Deregistration, HealthStatus, Node, Registration, Service
from rostra.common.model.consistency import Contact
from rostra.errors import NoLeader
from rostra.local.core import Definitions
from tests.support.virtual_time import in_virtual_time, skip
from tests.support.waiting import until

from .judged_node import Servers, running
from .running_driver import living, ttl
from .small_catalog import SmallCatalog

NODE = Node("n1", "127.0.0.1")
WEB = Service("web", "web", port=80, enable_tag_override=True)
PASSING = replace(ttl("own", service_id="web"), status=HealthStatus.PASSING)
FOREIGN = {
    "instance removed": Deregistration("n1", "web"),
    "check removed": Deregistration("n1", check_id="separate"),
    "port changed": Registration(NODE, service=replace(WEB, port=1)),
    "status changed": Registration(NODE, checks=(PASSING,)),
}


def register(state, now, service=WEB):
    state.register_service(service, [ttl("own")], now=now)


def reload(state, now):
    state.define(Definitions([(WEB, [ttl("own")])]), now)


@pytest.fixture
async def life(tmp_path):
    async with living(tmp_path) as life:
        await life.driver.change(register)
        await life.driver.change(lambda state, now: state.register_check(ttl("separate", service_id="web"), now))
        life.cluster.written.clear()
        yield life


@pytest.mark.parametrize("again", [register, reload])
@pytest.mark.parametrize("change", FOREIGN)
async def test_the_same_registration_restores_the_instance(life, change, again):
    catalog = life.cluster.catalog
    catalog.take(FOREIGN[change])
    await life.driver.change(again)
    assert [service.port for service in catalog.services.values()] == [80]
    assert {key: check.status.value for key, check in catalog.checks.items()} == {"own": "critical", "separate": "critical"}


async def test_a_changed_instance_returns_with_its_checks_in_one_command(life):
    life.cluster.catalog.take(FOREIGN["instance removed"])
    await life.driver.change(lambda state, now: register(state, now, replace(WEB, port=81)))
    assert [{check.check_id for check in command.checks} for command in life.cluster.written] == [{"own", "separate"}]


async def test_an_instance_of_a_removed_node_returns_after_the_nodes_maintenance(life):
    await life.driver.change(lambda state, now: state.set_maintenance("", enable=True, reason="", now=now))
    for catalog in (life.cluster.catalog, SmallCatalog()):
        life.cluster.load(catalog)
        await skip(2.0)
    life.cluster.written.clear()
    await life.driver.change(register)
    order = [check.check_id for command in life.cluster.written for check in command.checks]
    assert order == ["_node_maintenance", "separate", "own"]


async def test_an_instance_that_was_registered_again_without_a_leader_returns_with_the_leader(life):
    life.cluster.catalog.take(FOREIGN["instance removed"])
    life.cluster.failure = NoLeader()
    await life.driver.change(register)
    life.cluster.failure = None
    await skip(2.0)
    assert "web" in life.cluster.catalog.services


@pytest.mark.parametrize("again", [register, reload])
@pytest.mark.parametrize("tags", [(), ("overridden",)])
async def test_an_unchanged_registration_writes_nothing(life, again, tags):
    life.cluster.catalog.take(Registration(NODE, service=replace(WEB, tags=tags)))
    await life.driver.change(again)
    assert life.cluster.written == []


async def test_a_new_registration_and_a_heartbeat_read_nothing(life):
    await until(lambda: life.driver.synced)
    reads = life.cluster.reads
    await life.driver.change(lambda state, now: state.register_service(Service("db", "db"), [ttl("db")], now=now))
    await life.driver.update_ttl("own", HealthStatus.CRITICAL, "")
    assert life.cluster.reads == reads


async def test_a_node_that_is_leaving_does_not_register_itself_again(life):
    life.driver._push._has_left = lambda: True
    life.cluster.load(SmallCatalog())
    await life.driver.update_ttl("own", HealthStatus.PASSING, "")
    await life.driver.change(register)
    await skip(100.0)
    assert life.cluster.written == []


async def test_the_only_server_keeps_syncing_while_it_leaves(life, monkeypatch):
    monkeypatch.setattr(type(life.cluster), "contact", Contact(known_leader=True, leader="n1"))
    life.driver._push._has_left = lambda: True
    await life.driver.change(lambda state, now: state.deregister_service("web", now))
    assert not life.cluster.catalog.services


@pytest.mark.parametrize("agent_token", [{"agent": 'node "n1" { policy = "write" }'}, {}], ids=["only node", "unknown"])
@in_virtual_time
async def test_an_unchanged_registration_writes_nothing_if_the_agent_may_not_read_it(agent_token):
    servers = Servers(web='service "web" { policy = "write" }', **agent_token)
    async with running(servers, lambda state: state.register_service(WEB, token="web", now=0.0)) as agent:
        index = servers.book.state.applied_index
        agent.state.register_service(WEB, token="web", now=0.0)
        await agent.push.wait_until_synced(agent.state.take_changes(), verifies=True)
        assert (servers.healthy(), servers.book.state.applied_index) == ({"web"}, index)
