"""The servers of ``deploy/kubernetes/servers.yaml``, started as a cluster would start them."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.waiting import eventually

from ..harness.program import Program, this_rostra
from ..harness.running import Running
from .pods import TOOLS, Network, start_pod

pytestmark = pytest.mark.process

MANIFEST = Path(__file__).parents[3] / "deploy" / "kubernetes" / "servers.yaml"
START_LIMIT_S = 30.0


@pytest.fixture
def stateful_set() -> dict[str, Any]:
    found: dict[str, Any] = next(each for each in yaml.safe_load_all(MANIFEST.read_text()) if each["kind"] == "StatefulSet")
    return found


@pytest.fixture
def network() -> Iterator[Network]:
    if os.geteuid() != 0 or any(shutil.which(tool) is None for tool in TOOLS):
        pytest.skip(f"needs root and {', '.join(TOOLS)}")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("namespaces of our own are not allowed here")
    made = Network()
    yield made
    made.close()


def test_three_servers_start_as_pods_and_keep_a_catalog(tmp_path: Path, stateful_set: dict[str, Any], network: Network) -> None:
    pod = stateful_set["spec"]["template"]["spec"]
    command = this_rostra()
    name, service = stateful_set["metadata"]["name"], stateful_set["spec"]["serviceName"]
    addresses = {f"{name}-{number}": f"127.0.50.{number + 1}" for number in range(stateful_set["spec"]["replicas"])}
    hosts = tmp_path / "hosts"
    hosts.write_text("".join(f"{address} {each}.{service}\n" for each, address in addresses.items()))
    client = Program([*network.prefix, *command.command], command.environment)
    running: list[Running] = []

    def ask(address: str, *words: str) -> str:
        if not all(process.is_running for process in running):
            raise RuntimeError("a server ended")
        return client.run(tmp_path, *words, f"-http-addr={address}:8500").stdout

    def nodes(address: str) -> set[str]:
        return {node["Node"] for node in json.loads(ask(address, "catalog", "nodes", "-format=json") or "[]")}

    try:
        running += [start_pod(tmp_path / each, pod, network, each, address, hosts) for each, address in addresses.items()]
        for address in addresses.values():
            eventually(lambda address=address: nodes(address) == addresses.keys(), START_LIMIT_S, f"{address} knows all servers")
        eventually(lambda: ask("127.0.50.1", "operator", "raft", "list-peers").count(" true ") == 3, START_LIMIT_S, "all three vote")
    except (AssertionError, RuntimeError) as error:
        raise AssertionError(f"{error}\n" + "\n".join(process.output for process in running)) from None
    finally:
        for process in running:
            process.kill()
