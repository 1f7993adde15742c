"""A real Consul and two agents of ours, one with every quirk of Consul's switched on, all with the same catalog."""

import json
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from rostra.common.dns_config import Compatibility
from tests.support.consul import running_consul
from tests.support.waiting import eventually

from .catalog import CATALOG, QUERIES

HOST = "127.0.0.1"
DNS_CONFIG = {"node_ttl": "7s", "service_ttl": {"web": "3s", "d*": "4s", "*": "5s"}, "soa": {"min_ttl": 6}}
ALL_QUIRKS = {"enable_truncate": False, "edns_size_max": 4096, "compat": dict.fromkeys(Compatibility.__struct_fields__, True)}


class Agent:
    """A running agent; ``dns_port`` is where it answers."""

    def __init__(self, http_port: int, dns_port: int) -> None:
        self.http_port = http_port
        self.dns_port = dns_port

    def register(self, registration: Mapping[str, object]) -> None:
        self._write("PUT", "catalog/register", registration)

    def create_query(self, query: Mapping[str, object]) -> None:
        self._write("POST", "query", query)

    def _write(self, method: str, path: str, body: Mapping[str, object]) -> None:
        request = urllib.request.Request(f"http://{HOST}:{self.http_port}/v1/{path}", json.dumps(body).encode(), method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            assert response.status == 200


@dataclass(frozen=True)
class Agents:
    """All know the same."""

    consul: Agent
    quirky: Agent
    """Ours with ``dns_config.compat``."""
    plain: Agent
    """Ours as it comes."""


@contextmanager
def running(program: str, file: Path, dns_config: Mapping[str, Any]) -> Generator[Agent]:
    """An agent for development with the same configuration as the others."""
    file.write_text(json.dumps({"alt_domain": "alt", "dns_config": {**DNS_CONFIG, **dns_config}}))
    with running_consul("-dev", f"-config-file={file}", node="main", host=HOST, program=[program]) as agent:
        eventually(lambda: agent.get("/v1/catalog/service/consul"), 30, "the catalog has the server's service")
        yield Agent(agent.ports.http, agent.ports.dns)


@pytest.fixture(scope="module")
def agents(require: Callable[..., None], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Agents]:
    require("consul")
    directory = tmp_path_factory.mktemp("agents")
    rostra = str(Path(sys.executable).with_name("rostra"))
    with ExitStack() as stack:
        consul = stack.enter_context(running("consul", directory / "consul.json", {}))
        quirky = stack.enter_context(running(rostra, directory / "quirky.json", ALL_QUIRKS))
        plain = stack.enter_context(running(rostra, directory / "plain.json", {}))
        for agent in (consul, quirky, plain):
            for registration in CATALOG:
                agent.register(registration)
            for query in QUERIES:
                agent.create_query(query)
        yield Agents(consul, quirky, plain)
