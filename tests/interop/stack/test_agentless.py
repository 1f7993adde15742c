"""Unchanged Consul clients register through a round-robin HAProxy, and stay registered while replicas and servers are killed.

The cluster is secure, and all tokens come from ``rostra grant``. The usual size kills one replica and the leader; the full size kills each.
"""

import json
import shutil
import signal
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import consul
import pytest

from tests.support.sizes import sized
from tests.support.waiting import eventually

from ...process.harness.program import Program
from ...process.harness.running import Running
from ..clients.libraries import LIBRARIES
from ..patroni.members import binaries, members
from ..patroni.observers import always_in_dns, holder, wait_for
from .balanced import REPLICAS, balanced, wait_for_renewal
from .isolation import isolated
from .programs import AGENT, LIMIT_S, from_guide

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

CLIENT = "127.0.0.1"
"""The address from which all clients reach HAProxy."""
WEB, PRIMARY, STANDBY = "127.0.35.1", "127.0.35.2", "127.0.35.3"
TTL_S = sized(300, full=30)
APPLICATION = f"""
from fastapi import FastAPI
from rostra.client import Service
from rostra.client.serving.asgi import registered

app = registered(FastAPI(), Service("web", tags=["asgi"], address="{WEB}", port=8000), wait=0, ttl={TTL_S})
"""


@contextmanager
def running(cluster, name, token, *command):
    program = Program(["env", f"CONSUL_HTTP_TOKEN={token}", f"NODE_PATH={LIBRARIES / 'node_modules'}"])
    process = cluster.processes[name] = Running(program, cluster.site.directory, command)
    yield
    process.send(signal.SIGTERM)
    process.wait(LIMIT_S)


@contextmanager
def python_client(cluster, token):
    (cluster.site.directory / "work" / "web.py").write_text(APPLICATION)
    with running(cluster, "uvicorn", token, sys.executable, "-m", "uvicorn", "web:app", f"--host={WEB}"):
        yield {"asgi.web": [WEB]}


@contextmanager
def node_consul(cluster, token):
    with running(cluster, "node", token, shutil.which("node"), str(Path(__file__).with_name("agentless_node.js")), f"{TTL_S}s"):
        yield {"node.web": [CLIENT]}


@contextmanager
def py_consul(cluster, token):
    agent = consul.Consul(token=token).agent
    assert agent.service.register("web", service_id="py", tags=["py"], port=80, check=consul.Check.ttl("1h"))
    assert agent.check.ttl_pass("service:py")
    yield {"py.web": [CLIENT]}
    assert agent.service.deregister("py")


@contextmanager
def consul_cli(cluster, token):
    """The instance has an HTTP check of the Python application, so it is in DNS only after the runner has called that."""

    def services(verb):
        done = Program([shutil.which("consul")]).run(cluster.site.directory, "services", verb, f"-token={token}", str(file))
        assert done.returncode == 0, done.stderr

    file = cluster.site.directory / "web.json"
    check = {"http": f"http://{WEB}:8000/docs", "interval": "1s", "timeout": "60s"}
    file.write_text(json.dumps({"service": {"id": "cli", "name": "web", "tags": ["cli"], "address": WEB, "check": check}}))
    services("register")
    yield {"cli.web": [WEB]}
    services("deregister")


def start_runner(cluster):
    token = cluster.token_for("external-checks", "-for=agentless")
    settings = f'-hcl=external_checks {{ enabled = true allow = ["127.0.35.0/24"] token = "{token}" }}'
    return cluster.site.machine("runner").start(f"-invite={cluster.server.invite()}", settings).serves()


def kill_in_turn(cluster):
    """Yields while each process is down."""
    for name in sized(["a"], full=list(REPLICAS)):
        cluster.processes[name].kill()
        cluster.wait_until_used(*REPLICAS.keys() - {name})
        yield name
        cluster.start_replica(name)
        cluster.wait_until_used(*REPLICAS)
    leader = eventually(lambda: cluster.server.api.get("/v1/status/leader").json(), LIMIT_S, "a server leads")
    for server in sorted(cluster.servers, key=lambda each: f"{each.host}:8300" != leader)[: sized(1, full=3)]:
        eventually(lambda server=server: len(server.voters()) == 3, LIMIT_S, "all servers vote")
        server.kill()
        wait_until_failed(next(each for each in cluster.servers if each is not server), server)
        yield server.name
        server.start().serves()


def wait_until_failed(witness, server):
    """Waits until the catalog has the failure, which invalidates the sessions of the server's node."""

    def has_failed():
        return all(check["Status"] == "critical" for check in witness.api.get(f"/v1/health/node/{server.name}").json())

    eventually(has_failed, LIMIT_S, f"{server.name} has failed")


@isolated
def test_clients_stay_in_dns_and_patroni_keeps_its_primary(require):
    require("consul", "haproxy")
    binaries()
    clients = [python_client, py_consul, consul_cli]
    if shutil.which("node") and (LIBRARIES / "node_modules/consul").is_dir():
        clients.append(node_consul)
    else:
        print("node-consul is not tested: run tests/interop/clients/install node")
    flags = ['-hcl=agentless { client_address = "X-Forwarded-For" }']
    with balanced(is_secure=True, servers=3, replica_flags=flags) as cluster, members(AGENT, [PRIMARY, STANDBY]) as (primary, standby):
        runner = start_runner(cluster)
        recipe = from_guide('scope: "shop"').replace("TOKEN", cluster.token_for("patroni", "-for=shop"))
        for member in (primary, standby):
            member.configure(recipe, ttl=TTL_S, retry_timeout=TTL_S // 3)
            member.start()
            session = eventually(lambda: holder(runner), LIMIT_S, "the first member leads")
        assert runner.api.get(f"/v1/session/info/{session}").json()[0]["Node"] == "agentless-127-0-0-1"

        token = cluster.token_for("service", "-for=web")
        names = {"primary.shop": [PRIMARY], "replica.shop": [STANDBY]}
        with ExitStack() as stack:
            for client in clients:
                names |= stack.enter_context(client(cluster, token))
            wait_for(runner, names)
            with always_in_dns(runner, names):
                for killed in kill_in_turn(cluster):
                    wait_for_renewal(primary)
                    assert holder(runner) == session, killed
        wait_for(runner, {"web": []})
        assert runner.api.get("/v1/catalog/service/web").json() == []

        primary.query("CREATE TABLE notes AS SELECT 'kept' AS note")
        eventually(lambda: standby.query("SELECT note FROM notes") == "kept", LIMIT_S, "the standby follows")
        assert "demot" not in primary.log.read_text().lower()
        standby.kill()
        wait_for(runner, {"primary.shop": [PRIMARY], "replica.shop": []})
