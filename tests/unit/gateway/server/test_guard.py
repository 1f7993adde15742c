"""Which token a request acts for, and what the gateway refuses by itself."""

from types import SimpleNamespace

import pytest

from rostra.common.rpc.caller import CLIENT
from rostra.errors import PermissionDenied
from rostra.gateway.api.base.permissions import AGENT_READ, NO_PERMISSIONS, OPERATOR_READ, SEE_NODES
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.server.guard import Guard
from tests.unit.views.access.known_tokens import callers_of


async def echo(request):
    return request


def route(permissions, method="GET"):
    return Route(method, "/v1/test", "", echo, permissions, parameters=("dc",))


def request(query=""):
    return Request(parameters=Parameters(query), client="10.0.0.7")


def guard_of(**settings):
    callers, _ = callers_of({"mine": 'agent "n1" { policy = "read" }', "other": 'agent "n2" { policy = "read" }'})
    return Guard("n1", callers, datacenter="dc1", **settings)


async def test_the_default_token_applies_only_to_a_request_without_a_token():
    guard = guard_of(default_token=lambda: "mine")
    assert (await guard.act_for(route(AGENT_READ), request(), echo)).secret == "mine"
    with pytest.raises(PermissionDenied):
        await guard.act_for(route(AGENT_READ), request("token=other"), echo)


@pytest.mark.parametrize("query", ["", "token=other"])
async def test_a_missing_right_is_refused_before_and_after_the_token_is_cached(query):
    guard = guard_of()
    assert guard.admit_now(route(AGENT_READ), request(query)) is None
    with pytest.raises(PermissionDenied):
        await guard.act_for(route(AGENT_READ), request(query), echo)
    with pytest.raises(PermissionDenied):
        guard.admit_now(route(AGENT_READ), request(query))


async def test_a_right_that_only_hides_entries_refuses_no_request():
    assert (await guard_of().act_for(route([SEE_NODES]), request("token=other"), echo)).secret == "other"


async def test_a_request_for_another_datacenter_has_the_permissions_of_its_token_there():
    there = SimpleNamespace(callers=callers_of({"mine": 'operator = "read"'})[0])
    guard = guard_of(datacenters=SimpleNamespace(reach={"dc2": there}.get))
    await guard.act_for(route(OPERATOR_READ), request("token=mine&dc=dc2"), echo)
    with pytest.raises(PermissionDenied):
        await guard.act_for(route(OPERATOR_READ), request("token=mine&dc=dc1"), echo)


async def test_a_write_names_its_client_for_the_audit_log_and_the_rate_limits():
    await guard_of().act_for(route(NO_PERMISSIONS, "PUT"), request(), echo)
    assert CLIENT.get() == "10.0.0.7"
