"""After an older copy of the log was put back, no agent keeps the views and permissions that it had."""

import shutil
import uuid
from collections.abc import Callable, Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness import etcd
from ..harness.fleet import AGENTS, ROLES_APART, Fleet, Node
from ..harness.http import index_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(180)]

BLOCK = 131
SOON_S = 30.0
"""Below the interval of the full comparison of an agent's own services."""
ROOT = str(uuid.uuid4())
ACL = f'-hcl=acl {{ enabled = true default_policy = "allow" tokens {{ initial_management = "{ROOT}" }} }}'
WARNING = "was put back: "
WEB = "/v1/catalog/service/web"


class Scene:
    """One server, and a client agent that has seen what the server is about to lose."""

    def __init__(self, fleet: Fleet, client: Node) -> None:
        self.server, self.client = fleet.servers[0], client
        self.deleted, self.lost = self.token(), ""
        self.register("kept", "10.0.0.1")

    def token(self) -> str:
        secret = str(uuid.uuid4())
        assert self.server.api.put("/v1/acl/token", {"SecretID": secret}).is_success
        return secret

    def register(self, node: str, address: str) -> None:
        self.server.api.register(node, address, Service={"Service": "web"})

    def write(self, count: int) -> None:
        for number in range(count):
            assert self.server.api.put(f"/v1/kv/filler/{number}", number).is_success

    def status_for(self, secret: str) -> int:
        return self.client.api.get(f"{WEB}?stale", headers={"X-Consul-Token": secret}).status_code

    def show_what_will_be_lost(self) -> None:
        self.write(20)
        self.lost = self.token()
        self.register("lost", "10.0.0.2")
        assert self.client.api.put("/v1/agent/service/register", {"Name": "own"}).is_success
        assert [each["Node"] for each in self.client.api.get(WEB).json()] == ["kept", "lost"]
        assert [self.status_for(self.deleted), self.status_for(self.lost)] == [200, 200]
        eventually(lambda: sorted(self.client.dns.addresses("web.service.consul")) == ["10.0.0.1", "10.0.0.2"], SOON_S)

    def go_on(self, writes: int) -> None:
        """What happens in the new log."""
        accessor = eventually(lambda: self.server.api.get("/v1/acl/token/self", headers={"X-Consul-Token": self.deleted}).json(), SOON_S)
        assert self.server.api.ask("DELETE", f"/v1/acl/token/{accessor['AccessorID']}").is_success
        self.register("new", "10.0.0.3")
        self.write(writes)

    def assert_client_has_the_new_log(self) -> None:
        eventually(lambda: sorted(self.client.dns.addresses("web.service.consul")) == ["10.0.0.1", "10.0.0.3"], SOON_S, "DNS")
        assert [each["Node"] for each in self.client.api.get(WEB).json()] == ["kept", "new"]
        eventually(lambda: [self.status_for(self.deleted), self.status_for(self.lost)] == [403, 403], SOON_S, "the tokens are refused")
        eventually(lambda: self.server.api.get("/v1/catalog/service/own").json(), SOON_S, "the client's own service is back")
        self.client.api.register("last", "10.0.0.4", Service={"Service": "web"})
        assert "last" in [each["Node"] for each in self.client.api.get(f"{WEB}?stale").json()], "a read shows the agent's own write"


@contextmanager
def scene_in(directory: Path, form: str, *flags: str) -> Generator[Scene]:
    fleet = Fleet(directory, form, block=BLOCK, servers=1, flags=[ACL], token=ROOT)
    server = fleet.servers[0]
    server.commands = {name: [*command, *flags] for name, command in server.commands.items()}
    fleet.form = AGENTS
    client = fleet.add_client("c1")
    with fleet.running():
        try:
            yield Scene(fleet, client)
        except BaseException as error:
            error.add_note(fleet.output)
            raise


def copy_log(server: Node, directory: Path) -> Callable[[str], None]:
    """Copies the log. Returns a function that puts the copy back, while the process with this name is down."""
    assert server.data is not None
    log, copy = server.data / "consensus", directory / "copy"
    server.hang()
    shutil.copytree(log, copy)
    server.go_on()

    def put_back(process: str) -> None:
        server.running[process].kill()
        shutil.rmtree(log)
        shutil.copytree(copy, log)
        server.bring_back(process)

    return put_back


def next_response(node: Node, path: str, index: int) -> httpx.Response:
    """Blocks until the index is another one. A query may wake once too often when the agent reconnects."""
    while index_of(response := node.api.get(f"{path}?index={index}&wait=5m&stale", within_s=SOON_S)) == index:
        pass
    return response


def test_a_client_agent_drops_what_the_log_has_lost_and_wakes_its_blocking_queries(tmp_path: Path) -> None:
    with scene_in(tmp_path, AGENTS) as scene, ThreadPoolExecutor() as pool:
        client = scene.client
        put_back = copy_log(scene.server, tmp_path)
        scene.show_what_will_be_lost()
        paths = {path: index_of(client.api.get(path)) for path in (WEB, "/v1/kv/filler/19")}
        for path in paths:  # the views are there now, so a query that comes late is of the old log too
            client.api.get(f"{path}?index=1")
        parked = [pool.submit(next_response, client, path, index) for path, index in paths.items()]
        put_back("agent")
        web, key = (each.result() for each in parked)
        assert ([each["Node"] for each in web.json()], key.status_code) == (["kept"], 404)
        assert all(index_of(response) < index for response, index in zip((web, key), paths.values(), strict=True))
        scene.go_on(0)
        scene.assert_client_has_the_new_log()

        scene.server.kill()
        scene.server.bring_back("agent")
        eventually(lambda: client.api.get(WEB).is_success, SOON_S)
        assert client.output.count(WARNING) == 1, "once, and not for an ordinary restart"


@pytest.mark.interop("etcd", "etcdctl", "etcdutl")
def test_the_same_on_etcd_if_the_log_has_grown_past_the_old_index_before_the_agent_returns(tmp_path: Path) -> None:
    with (
        etcd.started(etcd.Etcd(tmp_path, count=1)) as store,
        scene_in(tmp_path, AGENTS, "-consensus-engine=etcd", f"-etcd-endpoint={store.endpoints[0]}") as scene,
    ):
        store.save(tmp_path / "backup")
        scene.show_what_will_be_lost()
        scene.client.hang()
        scene.server.kill()
        store.restore(tmp_path / "backup")
        scene.server.bring_back("agent")
        scene.go_on(40)
        scene.client.go_on()
        scene.assert_client_has_the_new_log()
        assert scene.client.output.count(WARNING) == 1


def test_a_catalog_that_outlives_its_consensus_starts_over_and_so_do_all_that_read_from_it(tmp_path: Path) -> None:
    with scene_in(tmp_path, ROLES_APART) as scene:
        server = scene.server
        put_back = copy_log(server, tmp_path)
        scene.show_what_will_be_lost()
        assert sorted(server.dns.addresses("web.service.consul")) == ["10.0.0.1", "10.0.0.2"]
        put_back("consensus")
        assert [each["Node"] for each in eventually(lambda: server.api.get(WEB).json(), SOON_S)] == ["kept"]
        scene.go_on(0)
        scene.assert_client_has_the_new_log()
        eventually(lambda: sorted(server.dns.addresses("web.service.consul")) == ["10.0.0.1", "10.0.0.3", "10.0.0.4"], SOON_S)

        server.running["consensus"].kill()
        server.bring_back("consensus")
        eventually(lambda: server.api.get(WEB).is_success, SOON_S)
        assert [server.running[role].output.count(WARNING) for role in ("catalog", "gateway", "dns")] == [1, 1, 1]
