"""Queries the container engine for the objects that a container's inspection only refers to: its image, its network, and the container
whose network it shares."""

from typing import Final
from urllib.parse import quote

import msgspec

from rostra.common.net.http_exchange import Tail
from rostra.local.checks.docker_engine import DockerEngine
from rostra.local.sources.container_responses import ALIVE, Container, Image, NetworkDetails, Surroundings
from rostra.local.sources.container_routes import Routes

MAX_BYTES: Final = 1 << 20
MAX_NETWORK_CHAIN: Final = 4
"""Longest chain of containers of which each uses the network of the next."""


async def surroundings_of(container: Container, engine: DockerEngine) -> Surroundings:
    """Returns these facts about a container; most containers need no request. Raises the errors of ``DockerEngine``, and ``ValueError`` or
    ``DecodeError`` for an invalid response."""
    network_owner = container
    for _ in range(MAX_NETWORK_CHAIN):
        if network_owner.network_owner_id:
            found = await _get(engine, f"/containers/{quote(network_owner.network_owner_id, safe='')}/json", Container)
            if found is None or found.state.status not in ALIVE:
                return Surroundings()
            network_owner = found
    image = details = None
    if container.network_owner_id and not container.config.exposed_ports:  # Podman reports none here
        image = await _get(engine, f"/images/{quote(container.image, safe=':')}/json", Image)
    networks = network_owner.network_settings.networks or {}
    name = Routes(network_owner.config).network or Routes(container.config).network
    if name and name not in networks:  # Compose puts the project before the name, and labels often lack it
        name = f"{network_owner.project}_{name}"
    if name in networks:  # the list, because the inspection of a network has all its containers
        listed = await _get(engine, "/networks?filters=" + quote(msgspec.json.encode({"name": [name]})), list[NetworkDetails])
        details = next((each for each in listed or () if each.name == name), None)
    return Surroundings(
        holder=None if network_owner is container else network_owner,
        image_ports=tuple(image.config.exposed_ports or ()) if image and image.config else (),
        network=name,
        driver=details.driver if details else "",
    )


async def _get[Response](engine: DockerEngine, path: str, kind: type[Response]) -> Response | None:
    """Returns the decoded response. Returns None if the object is gone, or if a proxy in front of the socket permits only requests about
    containers."""
    tail = Tail(MAX_BYTES)
    response = await engine.get(path, tail, limit=MAX_BYTES)
    if response.status in (403, 404):
        return None
    if response.status != 200:
        raise ValueError(f"status {response.status} for {path.partition('?')[0]}")
    return msgspec.json.decode(tail.data, type=kind)
