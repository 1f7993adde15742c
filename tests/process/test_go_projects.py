"""Go projects test against a program called ``consul``: the public package ``sdk/testutil`` writes a file of these fields, starts
``consul agent -config-file FILE``, waits for a leader over HTTP, and interrupts the process at the end."""

import json
import shlex
import signal
import uuid
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from .harness.http import Api, index_of
from .harness.program import Program
from .harness.running import Running

pytestmark = pytest.mark.process


def server_config(directory: Path) -> dict[str, Any]:
    """What that package documents as a server's configuration, with its own values."""
    names = ("dns", "http", "https", "serf_lan", "serf_wan", "server")
    return {
        "node_name": f"node-{uuid.uuid4()}",
        "node_id": str(uuid.uuid4()),
        "node_meta": {"purpose": "test"},
        "performance": {"raft_multiplier": 1},
        "bootstrap": True,
        "server": True,
        "data_dir": str(directory / "data"),
        "segments": None,
        "disable_update_check": True,
        "log_level": "debug",
        "bind_addr": "127.0.0.1",
        "addresses": {},
        "ports": {name: free_port() for name in names},
        "raft_protocol": 3,
        "acl": {"tokens": {}},
        "connect": {"enabled": True, "ca_config": {"cluster_id": "11111111-2222-3333-4444-555555555555"}},
        "enable_debug": True,
        "skip_leave_on_interrupt": True,
    }


def test_two_agents_start_as_consul_on_one_address(program: Program, tmp_path: Path) -> None:
    consul = tmp_path / "consul"
    consul.write_text(f'#!/bin/sh\nexec {shlex.join(program.command)} "$@"\n')
    consul.chmod(0o755)
    configs = [server_config(tmp_path / name) for name in ("one", "two")]
    configs[1]["addresses"]["http"] = f"unix://{tmp_path}/http.sock 127.0.0.1"
    with ExitStack() as started:
        agents = []
        for config in configs:
            directory = Path(config["data_dir"]).parent
            directory.mkdir()
            (directory / "config.json").write_text(json.dumps(config))
            arguments = ["agent", "-config-file", str(directory / "config.json")]
            called_consul = Program([str(consul)], program.environment)
            called_consul.environment_in(directory)
            agents.append(Running(called_consul, directory, arguments))
            started.callback(agents[-1].kill)
        for config in configs:
            try:
                nodes = eventually(partial(nodes_of, config["ports"]["http"]), 30.0, "a leader")
            except AssertionError as error:
                raise AssertionError("\n".join([str(error), *(agent.output for agent in agents)])) from None
            assert nodes == [(config["node_name"], config["node_id"])]
        members = program.run(tmp_path, "members", env={"CONSUL_HTTP_ADDR": f"unix://{tmp_path}/http.sock"})
        assert configs[1]["node_name"] in members.stdout, members.stderr
        for agent in agents:
            agent.send(signal.SIGINT)
        assert [agent.wait() for agent in agents] == [0, 0]
    assert any("gRPC port: cannot listen on 127.0.0.1:8502" in agent.output for agent in agents)
    for agent in agents:
        assert "ports.https: the port is disabled, because it has no certificate" in agent.output
        assert "connect.enabled has no effect in this version: there is no service mesh" in agent.output


def nodes_of(http_port: int) -> list[tuple[str, str]]:
    """Names and IDs, once the catalog has an index."""
    api = Api(f"127.0.0.1:{http_port}")
    try:
        response = api.get("/v1/catalog/nodes")
        return [(node["Node"], node["ID"]) for node in response.json()] if index_of(response) else []
    finally:
        api.close()
