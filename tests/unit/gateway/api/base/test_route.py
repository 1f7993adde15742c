from typing import Any
from unittest.mock import MagicMock

import pytest

from rostra.common.access import Level, Resource
from rostra.common.access.authorization_checks import AuthorizationCheck
from rostra.common.listener.rates import Operation
from rostra.gateway.api.acl.authorization_checks import is_permitted, permissions_of
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.request import Parameters, Request, check_namespace
from rostra.gateway.http.response import HttpError
from rostra.gateway.routes import build_table
from rostra.gateway.settings import GatewaySettings

TABLE, _ = build_table(MagicMock(), GatewaySettings())


def authorization_checks(method: str, path: str, **names: str) -> list[Any]:
    return [asked.check for asked in permissions_of(TABLE, method, path, "n1", names)]


def test_a_route_without_permissions_cannot_be_made():
    with pytest.raises(TypeError, match="permissions"):
        Route("GET", "/v1/new", "Shows something.", MagicMock())


def test_no_route_hides_another():
    assert all(TABLE.route(route.method, route.path) is route for route in TABLE.routes)


@pytest.mark.ci
def test_each_route_is_found_by_the_first_request_of_an_agent():
    for route in TABLE.routes:
        fresh, _ = build_table(MagicMock(), GatewaySettings())
        assert fresh.route(route.method, route.path).summary == route.summary


@pytest.mark.ci
@pytest.mark.parametrize("route", [route for route in TABLE.routes if check_namespace in route.checks], ids=lambda route: route.summary)
async def test_the_checks_of_a_route_come_first_on_every_way(route):
    request = Request(route.method, parameters=Parameters("ns=other"))
    for step in filter(None, (route.read, route.handle)):
        with pytest.raises(HttpError, match="Namespaces"):
            await step(request)


@pytest.mark.parametrize(
    ("method", "path", "query", "operation"),
    [
        ("GET", "/v1/kv/a", b"cached", Operation.READ),
        ("GET", "/v1/kv/a", b"stale", Operation.STALE_READ),
        ("PUT", "/v1/kv/a", b"stale", Operation.WRITE),
        ("PUT", "/v1/acl/explain", b"", Operation.READ),
        ("GET", "/v1/health/service/web", b"cached", None),
        ("PUT", "/v1/session/renew/x", b"", None),
        ("PUT", "/v1/snapshot", b"", Operation.OPERATOR),
    ],
)
def test_a_route_says_how_a_request_counts_for_the_rate_limits(method, path, query, operation):
    assert TABLE.route(method, path).operation(query) is operation


def test_the_name_is_taken_from_the_path():
    assert authorization_checks("PUT", "/v1/kv/app/a%20b?cas=0") == [AuthorizationCheck(Resource.KEY, Level.WRITE, "app/a b")]
    assert authorization_checks("PUT", "/v1/kv/каша?cas=%31ж") == [AuthorizationCheck(Resource.KEY, Level.WRITE, "каша")]
    assert authorization_checks("GET", "/v1/acl/token/self") == []
    assert authorization_checks("GET", "/v1/agent/self") == [AuthorizationCheck(Resource.AGENT, Level.READ, "n1")]
    assert authorization_checks("PUT", "/v1/agent/force-leave/n2") == [AuthorizationCheck(Resource.OPERATOR, Level.WRITE)]


def test_a_recursive_deletion_needs_the_right_on_every_name():
    assert authorization_checks("DELETE", "/v1/kv/app/?recurse") == [AuthorizationCheck(Resource.KEY, Level.WRITE, "app/", is_prefix=True)]


def test_a_read_of_several_entries_hides_those_without_the_right():
    assert [asked.permission.hides for asked in permissions_of(TABLE, "GET", "/v1/kv/app/?keys", "n1", {})] == [True]
    assert [asked.permission.hides for asked in permissions_of(TABLE, "GET", "/v1/kv/app/", "n1", {})] == [False]


def test_names_that_are_not_in_the_path_can_be_given():
    every = AuthorizationCheck(Resource.SERVICE, Level.WRITE, "", is_prefix=True)
    assert authorization_checks("PUT", "/v1/agent/service/register") == [every]
    assert authorization_checks("PUT", "/v1/catalog/register", service="web") == [AuthorizationCheck(Resource.SERVICE, Level.WRITE, "web")]


def test_a_service_may_be_removed_with_the_right_on_its_node_or_on_itself():
    removal = permissions_of(TABLE, "PUT", "/v1/catalog/deregister", "n1", {"node": "n2", "service": "web"})
    assert [is_permitted(removal, allowed) for allowed in ([False, False], [True, False], [False, True])] == [False, True, True]
    registration = permissions_of(TABLE, "PUT", "/v1/catalog/register", "n1", {"node": "n2", "service": "web"})
    assert not is_permitted(registration, [False, True])
    assert is_permitted(permissions_of(TABLE, "GET", "/v1/catalog/nodes", "n1", {}), [False])


@pytest.mark.parametrize(("method", "path"), [("PUT", "/v1/agent/self"), ("GET", "/v1/catalog/nodes/x"), ("GET", ""), ("GET", "/v2/x")])
def test_an_unknown_endpoint_is_refused(method, path):
    with pytest.raises(HttpError, match="unknown endpoint"):
        authorization_checks(method, path)
