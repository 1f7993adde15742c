"""No write shows an instance as healthy that is critical or absent both before and after the change."""

import asyncio
import random

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, HealthStatus, Service
from rostra.common.model.topics import node_check_key, node_service_key
from rostra.local import push
from rostra.local.anti_entropy import MAX_CHECKS_PER_COMMAND
from rostra.local.core import Definitions
from tests.support.virtual_time import in_virtual_time

from .judged_node import Servers, running

PASSING, CRITICAL = HealthStatus.PASSING, HealthStatus.CRITICAL
SERVICES = 'service_prefix "" { policy = "write" }'
NODE = 'node "n1" { policy = "write" }'
NAMES = [f"s{number}" for number in range(8)]


def ttl(check_id, status=CRITICAL):
    return Check("", check_id, check_id or "unnamed", status, definition=CheckDefinition(ttl_s=1e6))


def files(checks_of, *of_node, suffix=""):
    """Neighbouring entries have different tokens, so that they do not share a write."""
    services = [(Service(name + suffix, "web"), checks_of(name)) for name in NAMES]
    tokens = {node_service_key(service.id): "ab"[number % 2] for number, (service, _) in enumerate(services)}
    tokens |= {node_check_key(check.check_id): "a" for _, checks in services for check in checks if check.check_id}
    return Definitions(services, of_node, tokens)


def define(definitions):
    return lambda state: state.define(definitions, 0.0)


def assert_synced(servers, state):
    assert {each.id for each in servers.store.services_on("n1")} == set(state.services())
    there = {each.check_id: (each.service_id, each.status) for each in servers.store.checks_on("n1")}
    del there["serfHealth"]
    assert there == {each.check_id: (each.service_id, each.status) for each in state.checks().values()}


@pytest.fixture
def servers(monkeypatch):
    monkeypatch.setattr(push, "MAX_COMMANDS_PER_WRITE", 3)
    return Servers(agent=NODE + SERVICES, a=SERVICES, b=SERVICES)


FAILING = files(lambda name: [ttl(name)])
ON_FAILING_NODE = files(lambda name: [], ttl("disk"))
MANY_CHECKS = [*(ttl(f"c{number}", PASSING) for number in range(2 * MAX_CHECKS_PER_COMMAND)), ttl("last")]
RELOADS = {
    "added": (Definitions(), FAILING),
    "removed": (FAILING, Definitions()),
    "second check": (files(lambda name: [ttl("")]), files(lambda name: [ttl(""), ttl("")])),
    "new service IDs": (FAILING, files(lambda name: [ttl(name)], suffix="-new")),
    "added with a node check": (Definitions(), ON_FAILING_NODE),
    "removed with a node check": (ON_FAILING_NODE, Definitions()),
    "from the node to the services": (ON_FAILING_NODE, FAILING),
    "from the services to the node": (FAILING, ON_FAILING_NODE),
    "more checks than a command holds": (Definitions(), Definitions([(Service("web", "web"), MANY_CHECKS)])),
}


@pytest.mark.parametrize("case", RELOADS)
@in_virtual_time
async def test_a_reload_shows_no_critical_instance_as_healthy(servers, case):
    before, after = RELOADS[case]
    async with running(servers, define(before)) as agent:
        servers.seen.clear()
        await agent.change(define(after))
        assert_synced(servers, agent.state)
        assert not any(servers.seen)


@in_virtual_time
async def test_a_recovery_follows_the_failure_of_another_check(servers):
    async with running(servers, define(files(lambda name: [ttl(f"a-{name}"), ttl(f"b-{name}", PASSING)]))) as agent:
        servers.seen.clear()
        for prefix, status in (("b", CRITICAL), ("a", PASSING)):
            for name in NAMES:
                agent.state.update_ttl(f"{prefix}-{name}", status, "", 0.0)
        await agent.change(lambda state: None)
        assert_synced(servers, agent.state)
        assert not any(servers.seen)


@in_virtual_time
async def test_no_service_follows_a_refused_failure_of_its_node(servers):
    async with running(servers) as agent:
        servers.rules["agent"] = ""
        await agent.change(define(ON_FAILING_NODE))
        servers.rules["agent"] = NODE
        await asyncio.sleep(10)
        assert_synced(servers, agent.state)
        assert not any(servers.seen)


@in_virtual_time
async def test_two_services_can_swap_their_checks(servers):
    async with running(servers, define(FAILING)) as agent:
        await agent.change(define(files(lambda name: [ttl(NAMES[NAMES.index(name) ^ 1])])))
        assert_synced(servers, agent.state)


@in_virtual_time
async def test_a_removal_during_an_outage_is_sent_although_the_agent_may_not_read_the_service(servers):
    servers.rules["agent"] = NODE
    async with running(servers, define(FAILING)) as agent:
        servers.is_reachable = False
        await agent.change(define(Definitions()))
        servers.is_reachable = True
        await asyncio.sleep(30)
        assert_synced(servers, agent.state)


@in_virtual_time
async def test_constant_registrations_do_not_delay_the_end_of_maintenance(servers):
    async def register(name):
        for port in range(1, 20):
            await agent.change(lambda state, port=port: state.register_service(Service(name, name, port=port), token="a", now=0.0))

    async with running(servers, lambda state: state.set_maintenance("", enable=True, reason="", now=0.0)) as agent:
        registering = asyncio.gather(*map(register, NAMES))
        await asyncio.sleep(0.002)
        await agent.change(lambda state: state.set_maintenance("", enable=False, reason="", now=0.0))
        assert servers.healthy()
        assert not registering.done()
        await registering


def random_files(rng):
    def checks(prefix, most):
        return [ttl(f"{prefix}-{number}", rng.choice(list(HealthStatus))) for number in rng.sample(range(3), rng.randint(0, most))]

    services = [(Service(name + rng.choice("xy"), "web", port=rng.randrange(2)), checks(name, 3)) for name in rng.sample(NAMES, 6)]
    keys = [node_service_key(service.id) for service, _ in services]
    keys += [node_check_key(check.check_id) for _, some in services for check in some]
    return Definitions(services, checks("node", 2), {key: rng.choice(["", "a", "b"]) for key in keys})


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(5))
@in_virtual_time
async def test_random_reloads_with_lost_responses(servers, seed):
    rng = random.Random(seed)
    async with running(servers) as agent:
        for _ in range(40):
            before, servers.seen = servers.healthy(), []
            servers.loses_responses = rng.random() < 0.3
            agent.state.define(random_files(rng), 0.0)
            for check_id in agent.state.checks():
                if rng.random() < 0.3:
                    agent.state.update_ttl(check_id, rng.choice(list(HealthStatus)), "", 0.0)
            await agent.change(lambda state: None)
            servers.is_reachable = True
            await asyncio.sleep(10)
            assert_synced(servers, agent.state)
            assert set().union(*servers.seen) <= before | servers.healthy()


@in_virtual_time
async def test_a_failing_check_moves_with_its_own_token_if_the_new_service_may_not_take_it():
    servers = Servers(agent=NODE, both=SERVICES, **{name: f'service "{name}" {{ policy = "write" }}' for name in "ab"})
    tokens = {node_service_key("a"): "a", node_service_key("b"): "b", node_check_key("k"): "both"}
    a, b = Service("a", "a"), Service("b", "b")
    async with running(servers, define(Definitions([(a, [ttl("k")])], tokens=tokens))) as agent:
        await agent.change(define(Definitions([(a, []), (b, [ttl("k")])], tokens=tokens)))
        assert_synced(servers, agent.state)
