"""The parts of the Docker Engine API's responses that rostra reads to register containers (https://docs.docker.com/reference/api/engine/).

Docker and Podman write ``null`` for many empty lists and tables.
"""

from datetime import datetime
from typing import Final

from msgspec import Raw, Struct

ALIVE: Final = frozenset({"running", "paused", "stopping"})


class _EngineResponse(Struct, frozen=True, rename="pascal"):
    pass


class Health(_EngineResponse, frozen=True):
    status: str = ""


class State(_EngineResponse, frozen=True):
    status: str
    health: Health | None = None
    started_at: datetime | None = None


class Config(_EngineResponse, frozen=True):
    image: str = ""
    env: list[str] | None = None
    labels: dict[str, str] | None = None
    exposed_ports: dict[str, Raw] | None = None
    stop_signal: str = ""


class HostConfig(_EngineResponse, frozen=True):
    network_mode: str = ""


class Binding(_EngineResponse, frozen=True):
    host_ip: str = ""
    host_port: str = ""


class Network(Struct, frozen=True, rename={"ipv4": "IPAddress", "ipv6": "GlobalIPv6Address"}):
    ipv4: str = ""
    ipv6: str = ""


class NetworkSettings(_EngineResponse, frozen=True):
    ports: dict[str, list[Binding] | None] | None = None
    networks: dict[str, Network] | None = None


class Container(_EngineResponse, frozen=True):
    """The response of ``GET /containers/ID/json``."""

    name: str
    state: State
    config: Config
    host_config: HostConfig = HostConfig()
    network_settings: NetworkSettings = NetworkSettings()
    image: str = ""

    @property
    def network_owner_id(self) -> str:
        """The container whose network this one uses, as in a pod or with ``network_mode: service:…``; empty: none."""
        kind, _, other = self.host_config.network_mode.partition(":")
        return other if kind == "container" else ""

    @property
    def project(self) -> str:
        return self.from_compose("project")

    def from_compose(self, key: str) -> str:
        return (self.config.labels or {}).get(f"com.docker.compose.{key}", "")


class Image(_EngineResponse, frozen=True):
    """The response of ``GET /images/ID/json``."""

    config: Config | None = None


class NetworkDetails(_EngineResponse, frozen=True):
    """An entry of ``GET /networks``."""

    name: str = ""
    driver: str = ""


class Surroundings(Struct, frozen=True):
    """Facts about a container that take further requests: its image, its network, and the container whose network it shares."""

    holder: Container | None = None
    """The running container whose network it uses."""
    image_ports: tuple[str, ...] = ()
    network: str = ""
    """The network that ``traefik.docker.network`` names."""
    driver: str = ""
    """The driver of that network."""


class Actor(Struct, frozen=True, rename={"id": "ID", "attributes": "Attributes"}):
    id: str = ""
    attributes: dict[str, str] | None = None


class Event(_EngineResponse, frozen=True):
    """One line of ``GET /events``."""

    type: str = ""
    action: str = ""
    actor: Actor = Actor()
