"""Containers are compared with the tags of all services."""

from rostra.common.model.catalog import ServiceSummary
from rostra.local.sources.container_clashes import clashes

from .mapping import mapped
from .recorded_engine import recorded

RULE = "traefik.http.routers.front.rule"


async def between(here: dict[str, str], there: dict[str, str]) -> dict[str, list[str]]:
    groups = [mapped(recorded("shop-front-1", {"SERVICE_9090_IGNORE": "1", **each})) for each in (here, there)]
    tags: dict[str, set[str]] = {}
    for service, _ in (each for group in groups for each in group.services):
        tags.setdefault(service.name, set()).update(service.tags)
    found = await clashes(groups[:1], [ServiceSummary(name, tuple(sorted(each)), 1) for name, each in tags.items()])
    return {kind: texts for kind, texts in found.items() if texts}


async def test_only_a_guessed_name_of_two_projects_is_named() -> None:
    other, chosen = {"com.docker.compose.project": "blog"}, {"SERVICE_80_NAME": "front"}
    assert await between({}, {}) == await between(chosen, chosen | other) == {}
    assert await between({}, other) == {"shared_name": ["front is in the projects blog and shop."]}


async def test_a_router_with_two_definitions_is_named() -> None:
    other = {"com.docker.compose.service": "back", RULE: "Host(`back`)"}
    assert await between({}, other) == {"route_clash": [f"container shop-front-1: {RULE} differs in an instance of back."]}


async def test_a_reference_to_a_container_that_is_not_registered_is_named() -> None:
    user = {"traefik.http.routers.front.middlewares": "a@file, zip@consulcatalog"}
    assert await between(user, {"traefik.http.middlewares.zip.compress": "true"}) == {}
    assert await between(user, {}) == {"route_clash": ["container shop-front-1: no registered container defines http.middlewares.zip."]}


async def test_a_chosen_name_that_a_stranger_gives_to_its_service_is_named() -> None:
    chosen = {"SERVICE_80_NAME": "db", "traefik.tcp.routers.db.rule": "HostSNI(`*`)"}
    assert await between(chosen, chosen) == {}
    found = await between(chosen, {"traefik.tcp.services.db.loadbalancer.server.port": "80"})
    assert found == {
        "route_clash": ["container shop-front-1: because of its SERVICE_NAME, it receives requests for tcp.services.db of front."]
    }
    namesake = {"SERVICE_80_NAME": "db", "traefik.tcp.routers.other.rule": "HostSNI(`*`)"}
    assert await between(chosen, namesake) == {}
    assert "route_clash" in await between(chosen, namesake | {"traefik.tcp.services.db.loadbalancer.server.port": "80"})
