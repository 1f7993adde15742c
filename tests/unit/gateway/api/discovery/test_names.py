"""Names may be anything: what is escaped in a path belongs to the name, also slashes and dots that a path could not have."""

import re
from urllib.parse import quote

import pytest

from rostra.cli.http_api import path_of
from rostra.common.model.catalog import Service

from ...conftest import World

NAMES = ["/lead/x", "http://192.0.2.1/check", "a//b", "a/../b", "..", ".", "../x", "/", "a/./", "//"]


@pytest.mark.parametrize("name", NAMES)
async def test_every_route_that_takes_a_name_takes_this_one_without_a_redirect(world: World, name: str) -> None:
    for route in world.role.table.routes:
        if "{" in route.path:
            target = re.sub(r"\{\w+\}", quote(name, safe="").replace(".", "%2E"), route.path)
            response = await world.ask(route.method, target)
            assert response.status != 301, f"{route.method} {target}"
            assert response.status != 405, f"{route.method} {target}"


@pytest.mark.ci
@pytest.mark.parametrize("name", NAMES)
async def test_such_a_service_is_found_and_removed_as_the_command_line_asks(world: World, name: str) -> None:
    world.agent.services[name] = Service(name, name)
    world.hub.register("n1", name)
    assert (await world.get(path_of("agent", "service", name))).json["ID"] == name
    for target in (path_of("catalog", "service", name), path_of("health", "service", name)):
        assert len((await world.get(target)).json) == 1, target
    assert (await world.put(path_of("agent", "service", "deregister", name))).status == 200
    assert not world.agent.services


async def test_a_path_that_is_not_clean_as_it_was_sent_is_redirected_with_its_escapes(world: World) -> None:
    response = await world.get("/v1//catalog/service/a%2F%2Fb%20c?stale")
    assert (response.status, response.headers["location"]) == (301, "/v1/catalog/service/a%2F%2Fb%20c?stale")
