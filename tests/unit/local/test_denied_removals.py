"""An agent removes its own checks and services, even if a rule denies the service to the agent's token."""

import pytest

from rostra.common.model.catalog import Check, CheckDefinition, Service
from rostra.local.core import Definitions
from tests.support.virtual_time import in_virtual_time

from .judged_node import Servers, running


@pytest.mark.parametrize("token", ["pay", "", "deleted"])
@in_virtual_time
async def test_maintenance_ends_and_the_service_leaves(token):
    def maintenance(*, enable):
        return lambda state: state.set_maintenance("pay", enable=enable, reason="", token=token, now=0.0)

    servers = Servers(agent='node "n1" { policy = "write" } service "pay" { policy = "deny" }', pay='service "pay" { policy = "write" }')
    async with running(servers, lambda state: state.register_service(Service("pay", "pay"), token="pay", now=0.0)) as agent:
        for enable in (True, False, True):
            await agent.change(maintenance(enable=enable))
            assert servers.healthy() == (set() if enable else {"pay"})
        del servers.rules["pay"]
        await agent.change(lambda state: state.deregister_service("pay", 0.0))
        assert not servers.store.services_on("n1")


@pytest.mark.parametrize("is_defined", [False, True])
@in_virtual_time
async def test_a_failing_check_is_removed_with_the_token_of_its_service(is_defined):
    pay, rules = Service("pay", "pay"), 'service "pay" { policy = "write" }'
    check = Check("", "up", "up", service_id="pay", definition=CheckDefinition(ttl_s=1e6))
    servers = Servers(agent='node "n1" { policy = "write" } service "pay" { policy = "deny" }', pay=rules, person=rules)
    async with running(servers) as agent:
        if is_defined:
            agent.push._credentials._tokens.for_definitions = "pay"
            await agent.change(lambda state: state.define(Definitions([(pay, [])]), 0.0))
        else:
            await agent.change(lambda state: state.register_service(pay, token="pay", now=0.0))
        await agent.change(lambda state: state.register_check(check, token="person", now=0.0))
        assert servers.healthy() == set()
        del servers.rules["person"]
        await agent.change(lambda state: state.deregister_check("up", 0.0))
        assert servers.healthy() == {"pay"}
