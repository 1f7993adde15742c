"""A failed check reaches the catalog, or its instance leaves, whatever became of its token."""

import asyncio

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service
from rostra.local.core import Definitions
from rostra.local.records import STATED, Origin
from tests.support.virtual_time import in_virtual_time

from .judged_node import Servers, running

PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
ONLY_NODE = 'node "n1" { policy = "write" }'
NODE_IDENTITY = ONLY_NODE + ' service_prefix "" { policy = "read" }'
PAY = 'service "pay" { policy = "write" }'
WEB = 'service "web" { policy = "write" }'
BOTH = {"pay", "web"}

agent_rules = pytest.mark.parametrize("rules", [NODE_IDENTITY, ONLY_NODE], ids=["node identity", "only node"])
token_ends = pytest.mark.parametrize("end", [dict.pop, lambda rules, secret: rules.update({secret: ""})], ids=["deleted", "no right"])


def ttl(check_id, service_id="", status=PASSING):
    return Check("", check_id, check_id, status, service_id=service_id, definition=CheckDefinition(ttl_s=1e6))


def two_services(state):
    for name in BOTH:
        state.register_service(Service(name, name), [ttl(f"{name}-alive")], token=name, now=0.0)


def beat(status, output="", check_id="pay-alive"):
    return lambda state: state.update_ttl(check_id, status, output, 0.0)


def maintenance(service_id, *, enable=True):
    return lambda state: state.set_maintenance(service_id, enable=enable, reason="", token="person", now=0.0)


async def stays(servers, healthy):
    """Through several retries and comparisons, which must not become a flood."""
    servers.seen = [servers.healthy()]
    await asyncio.sleep(200)
    assert all(each == healthy for each in servers.seen), servers.seen
    assert len(servers.seen) < 200


@pytest.mark.ci
@agent_rules
@token_ends
@in_virtual_time
async def test_the_status_follows_after_the_token_has_ended(rules, end):
    servers = Servers(agent=rules, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        end(servers.rules, "pay")
        for status, healthy in ((CRITICAL, {"web"}), (PASSING, BOTH), (CRITICAL, {"web"})):
            await agent.change(beat(status))
            await stays(servers, healthy)
    async with running(servers, two_services):
        await stays(servers, BOTH)


@token_ends
@in_virtual_time
async def test_a_refused_change_of_the_service_does_not_hold_back_its_failure(end):
    servers = Servers(agent=NODE_IDENTITY, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        end(servers.rules, "pay")
        await agent.change(lambda state: (state.register_service(Service("pay", "pay", port=1), token="pay", now=0), beat(CRITICAL)(state)))
        await stays(servers, {"web"})
        assert servers.store.checks.get(("n1", "pay-alive")).status is CRITICAL


@in_virtual_time
async def test_the_status_of_a_container_follows_too():
    def define(status):
        check = Check("", "box", "box", status, type=STATED)
        definitions = Definitions([(Service("pay", "pay"), [check])], tokens={"service\0pay": "pay"})
        return lambda state: state.define(definitions, 0.0, Origin("containers", "container pay"))

    servers = Servers(agent=NODE_IDENTITY, pay=PAY)
    async with running(servers, define(PASSING)) as agent:
        del servers.rules["pay"]
        for status, healthy in ((CRITICAL, set()), (PASSING, {"pay"})):
            await agent.change(define(status))
            assert servers.healthy() == healthy


FAILURES = {
    "maintenance": maintenance("pay"),
    "a new check": lambda state: state.register_check(ttl("new", "pay", CRITICAL), 0.0, "pay"),
    "a new check with another token": lambda state: state.register_check(ttl("new", "pay", CRITICAL), 0.0, "person"),
    "a changed check": lambda state: (state.register_check(replace(ttl("pay-alive", "pay"), notes="new"), 0.0), beat(CRITICAL)(state)),
}


@pytest.mark.ci
@agent_rules
@token_ends
@pytest.mark.parametrize("failure", FAILURES)
@in_virtual_time
async def test_an_instance_leaves_if_its_failure_is_refused_and_returns_with_it(rules, end, failure, caplog):
    servers = Servers(agent=rules, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        end(servers.rules, "pay")
        await agent.change(FAILURES[failure])
        await stays(servers, {"web"})
        assert "instance deregistered because the catalog refused" in caplog.text
        assert agent.push.lag() is not None
        servers.rules["pay"] = PAY
        await stays(servers, {"web"})
        assert {service.id for service in servers.store.services_on("n1")} == BOTH
        assert agent.push.lag() is None


@in_virtual_time
async def test_a_check_whose_own_token_has_ended_is_written_with_that_of_its_service():
    servers = Servers(agent=NODE_IDENTITY, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        await agent.change(FAILURES["a new check with another token"])
        assert servers.store.checks.get(("n1", "new")).status is CRITICAL


@in_virtual_time
async def test_an_instance_stays_if_the_catalog_has_its_failure_already():
    servers = Servers(agent=NODE_IDENTITY, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        await agent.change(beat(CRITICAL, "first"))
        del servers.rules["pay"]
        await agent.change(FAILURES["a changed check"])
        await asyncio.sleep(600)
        assert agent.push.lag() is not None, "the change is refused"
        assert {service.id for service in servers.store.services_on("n1")} == BOTH


@in_virtual_time
async def test_maintenance_of_the_node_outlasts_the_right_of_the_person():
    servers = Servers(agent=NODE_IDENTITY, pay=PAY, web=WEB, person="")
    async with running(servers, two_services) as agent:
        await agent.change(maintenance(""))
        assert servers.store.checks.get(("n1", "_node_maintenance")) is not None


@token_ends
@in_virtual_time
async def test_without_a_token_for_the_node_its_instances_leave_while_it_fails(end):
    servers = Servers(agent=NODE_IDENTITY, pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        end(servers.rules, "agent")
        await agent.change(maintenance(""))
        await agent.change(lambda state: state.register_service(Service("pay-2", "pay"), token="pay", now=0.0))
        await stays(servers, set())
        await agent.change(maintenance("", enable=False))
        await asyncio.sleep(1.0)
        await stays(servers, {*BOTH, "pay-2"})


@in_virtual_time
async def test_the_instances_return_when_the_failure_of_the_node_is_accepted():
    servers = Servers(pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        await agent.change(maintenance(""))
        servers.rules["agent"] = NODE_IDENTITY
        await stays(servers, set())
        assert {service.id for service in servers.store.services_on("n1")} == BOTH


@in_virtual_time
async def test_without_any_token_the_agent_says_so_once_and_acts_when_it_gets_one(caplog):
    servers = Servers(pay=PAY, web=WEB)
    async with running(servers, two_services) as agent:
        del servers.rules["pay"]
        await agent.change(beat(CRITICAL))
        await stays(servers, BOTH)
        assert caplog.text.count("a failed instance may still be in DNS") == 1
        assert agent.push.lag() is not None
        servers.rules["agent"] = ONLY_NODE
        agent.push.permissions_changed()
        await asyncio.sleep(1.0)
        await stays(servers, {"web"})
