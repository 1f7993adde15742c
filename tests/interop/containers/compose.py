"""Starts and inspects the clusters of the Compose files."""

import contextlib
import json
from collections.abc import Callable, Generator
from pathlib import Path
from typing import Any

from tests.support.waiting import eventually

from ..stack.isolation import in_namespaces
from . import image
from .docker import require_docker
from .podman import ENCLOSE, LIMIT_S, Machine, machines

API = "http://127.0.0.1:8500"
AGENTS = {"compose.yaml": 4, "compose-roles.yaml": 6}
"""The containers that run rostra."""
MEMBERS = {"compose.yaml": ["client", "server-1", "server-2", "server-3"], "compose-roles.yaml": ["node-1"]}


@contextlib.contextmanager
def machine_with(archive: Path) -> Generator[Machine]:
    """Adds the logs of all containers to a failure."""
    with machines() as [machine]:
        machine.podman("load", "--input", archive)
        try:
            yield machine
        except AssertionError as error:
            error.add_note(machine.run("sh", "-c", "for id in $(podman ps -aq); do podman logs --names --tail 25 $id; done 2>&1"))
            raise


def curl(machine: Machine, path: str, *options: str, token: str = "") -> str:
    return machine.run("curl", "--silent", "--max-time", "20", "--header", f"X-Consul-Token: {token}", *options, API + path)


def agents(machine: Machine) -> list[Any]:
    """The running containers of Compose."""
    ids = machine.engine("ps", "--quiet", "--filter", "label=com.docker.compose.project").split()
    return list(json.loads(machine.engine("inspect", *ids)))


def up(machine: Machine, file: Path, *options: str) -> str:
    """Returns the management token, when all containers are healthy and all members are alive."""
    machine.compose(file, "up", "--detach", *options)
    token = machine.compose(file, "run", "--rm", "-T", "init", "cat /secrets/admin/admin.env").partition("=")[2]

    def passing() -> list[str]:
        return sorted(check["Node"] for check in json.loads(curl(machine, "/v1/health/state/passing", "--fail", token=token)))

    eventually(lambda: passing() == MEMBERS[file.name], LIMIT_S, "all members are in the catalog")
    running = agents(machine)
    assert [each["RestartCount"] for each in running] == [0] * AGENTS[file.name]
    for each in running:
        eventually(lambda: machine.podman("healthcheck", "run", each["Id"]) == "", LIMIT_S, f"{each['Name']} is healthy")  # noqa: B023
    return token


def servers_in_dns(machine: Machine) -> set[str]:
    return set(machine.run("dig", "@127.0.0.1", "-p", "8600", "+short", "consul.service.consul").split())


def addresses(machine: Machine) -> dict[str, str]:
    """By the name of the Compose service."""
    return {
        each["Config"]["Labels"]["com.docker.compose.service"]: network["IPAddress"]
        for each in agents(machine)
        for network in each["NetworkSettings"].get("Networks", {}).values()
        if network["IPAddress"]
    }


def servers_of(found: dict[str, str]) -> set[str]:
    """The server of ``compose-roles.yaml`` is in the host's network."""
    return {address for name, address in found.items() if name.startswith("server-")} or {"127.0.0.1"}


def with_image[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    return in_namespaces(test, lambda: (require_docker(), image.archive()), ENCLOSE)
