"""Maintenance of a client agent in separate processes, asked for at a server, with access control."""

import json
import uuid
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.support.waiting import eventually

from ..harness.machines import Machine, Site, servers_in, started
from ..harness.program import prepared_rostra
from ..harness.running import Running

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

MANAGEMENT, AGENT, DEFINITIONS, OPERATOR = (str(uuid.UUID(int=number, version=4)) for number in range(11, 15))
ACL = 'acl {{ enabled = true, default_policy = "deny", tokens {{ {} }} }}'
RULES = {
    AGENT: 'node_prefix "" { policy = "write" } service_prefix "" { policy = "read" }',
    DEFINITIONS: 'service "web" { policy = "write" }',
    OPERATOR: 'node_prefix "" { policy = "write" } service "web" { policy = "write" }',
}
SOON_S = 60.0


class Cluster:
    """Two servers, so that one of them passes the order on."""

    def __init__(self, directory: Path, servers: Site, stack: ExitStack) -> None:
        self.directory, self.servers, self.stack = directory, servers, stack
        self.first = servers.machines[0]

    def start(self, roles: str, node: str, host: str, *flags: str) -> Running:
        tokens = f'agent = "{AGENT}", config_file_service_registration = "{DEFINITIONS}"'
        ports = self.first.ports
        if "gossip" in roles:
            flags += (f"-node={node}", f"-bind={host}", f"-client={host}", f"-retry-join={self.first.host}:{ports.serf_lan}")
            flags += tuple(ports.flags("serf_lan", "http", "grpc"))
        arguments = ["agent", f"-roles={roles}", f"-data-dir={self.directory / node}", f"-hcl={ACL.format(tokens)}", *flags]
        running = Running(prepared_rostra(), self.directory / node, arguments)
        self.stack.callback(lambda: print(running.output))
        self.stack.callback(running.kill)
        return running

    def maint(self, address: str, *flags: str, secret: str = OPERATOR) -> str:
        done = prepared_rostra().run(self.directory, "maint", f"-http-addr={address}", f"-token={secret}", *flags)
        return done.stdout + done.stderr

    def says(self, text: str, address: str, *flags: str, secret: str = OPERATOR) -> None:
        """A stalled process makes an order fail, so it is repeated."""

        def said() -> bool:
            output = self.maint(address, *flags, secret=secret)
            assert text in output
            return True

        eventually(said, SOON_S, text)

    def has(self, node: str, *checks: str) -> None:
        def listed() -> set[str]:
            return {check["CheckID"] for check in self.first.api.get(f"/v1/health/node/{node}").json()}

        eventually(lambda: listed() == {"serfHealth", *checks}, SOON_S, f"{node} has {checks}")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    acl = ACL.format(f'initial_management = "{MANAGEMENT}", agent = "{MANAGEMENT}"')
    servers = servers_in(tmp_path, 2, [f"-hcl={acl}"], network="127.0.34")
    for server in servers.machines:
        server.flags.append(
            f'-hcl=audit {{ enabled = true, sink "file" {{ type = "file", path = "{tmp_path}/audit-{server.name}.json" }} }}'
        )
        server.api.act_for(MANAGEMENT)
    with started(servers), ExitStack() as stack:
        for number, (secret, rules) in enumerate(RULES.items()):
            create(servers.machines[0], "policy", f"policy/name/p{number}", {"Name": f"p{number}", "Rules": rules})
            accessor = str(uuid.UUID(int=number + 100, version=4))
            token = {"AccessorID": accessor, "SecretID": secret, "Description": f"t{number}", "Policies": [{"Name": f"p{number}"}]}
            create(servers.machines[0], "token", f"token/{accessor}", token)
        yield Cluster(tmp_path, servers, stack)


def create(server: Machine, kind: str, path: str, body: dict[str, Any]) -> None:
    api = server.api
    eventually(lambda: api.put(f"/v1/acl/{kind}", body).is_success or api.get(f"/v1/acl/{path}").is_success, SOON_S, f"a {kind}")


def test_maintenance_from_elsewhere_is_that_of_the_node(cluster: Cluster) -> None:
    host, data, (first, second) = "127.0.34.50", cluster.directory / "far", cluster.servers.machines

    def is_named() -> bool:
        """The caller stays unnamed if the agent or the leader stalls, so each attempt makes a new change."""
        for enable in ("true", "false"):
            assert first.api.put(f"/v1/catalog/maintenance/{second.name}?enable={enable}", within_s=30).is_success
        rows = [server.api.get(f"/v1/console/changes?node={second.name}").json()["rows"][0] for server in (first, second)]
        return all((row["id"], row["by"]["kind"]) == ("_node_maintenance", "token") for row in rows)

    # This comes first: it also raises the level that authors need, if the leader's first write could not.
    eventually(is_named, SOON_S, "both servers name the caller")
    gossip, web = f"-gossip=unix:{data}/gossip.sock", '-hcl=service { name = "web", id = "web/1" }'
    cluster.start("gossip,gateway", "far", host, f"-local=unix:{data}/local.sock")
    local = cluster.start("local", "far", host, gossip, web)
    far = f"{host}:{first.ports.http}"
    eventually(lambda: first.api.get("/v1/catalog/service/web").json(), SOON_S, "web is registered")

    cluster.says("Permission denied", first.http, "-node=far", "-enable", secret=DEFINITIONS)
    cluster.says('Node maintenance is now enabled on "far"', first.http, "-node=far", "-enable", "-reason=new disk")
    cluster.says('enabled for "web/1" on "far"', second.http, "-node=far", "-enable", "-service=web/1")
    cluster.has("far", "_node_maintenance", "_service_maintenance:web/1")
    cluster.says("Reason: new disk", second.http, "-node=far")

    local.kill()
    cluster.says("nothing was changed", first.http, "-node=far", "-disable")
    cluster.start("local", "far", host, gossip, web)
    cluster.says("Reason: new disk", far)
    cluster.says("disabled", far, "-disable")
    cluster.says("disabled", far, "-node=far", "-disable", "-service=web/1")
    cluster.has("far")

    lines = prepared_rostra().run(cluster.directory, "changes", f"-http-addr={second.http}", f"-token={MANAGEMENT}", "-node=far").stdout
    assert "[by the leader]" in lines
    assert f'[by the agent, with token {uuid.UUID(int=101, version=4)} "t1"]' in lines

    def audited() -> set[tuple[str, str]]:
        text = "".join(path.read_text() for path in cluster.directory.glob("audit*.json"))
        payloads = [json.loads(line)["payload"] for line in text.splitlines() if '"kind":"maintenance"' in line]
        assert all(each["request"]["remote_addr"].startswith("127.") for each in payloads)
        return {(each["request"]["changes"][0]["verb"], each["response"]["outcome"]) for each in payloads}

    eventually(lambda: audited() >= {("enable", "refused"), ("enable", "applied"), ("disable", "failed")}, SOON_S, "the audit lines")
