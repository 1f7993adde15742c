"""The way of a cluster from Raft to etcd and back, as docs/guides/operate/etcd.md describes it."""

import re
import threading
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from types import TracebackType

import httpx
import pytest

from tests.support.waiting import eventually

from ..harness import etcd
from ..harness.etcd import Etcd
from ..harness.http import PLAIN, index_of
from ..harness.machines import Machine, Site, servers_in, started
from .cluster import NETWORK

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl")]

ROOT = "11111111-2222-3333-4444-555555555555"
ACCESS = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" }} }}'
PATHS = ("/v1/kv/app/config", "/v1/health/service/print", "/v1/catalog/nodes", "/v1/kv/never")


class Watcher:
    """Blocking queries on one server, one after the other, as every client of Consul makes them."""

    def __init__(self, server: Machine, path: str) -> None:
        self.url = f"http://{server.http}{path}"
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.indexes: list[int] = []

    def __enter__(self) -> Watcher:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self._stop.set()
        self._thread.join(30)

    def _run(self) -> None:
        with httpx.Client(headers={"X-Consul-Token": ROOT}, timeout=10, **PLAIN) as client:
            while not self._stop.is_set():
                try:
                    response = client.get(self.url, params={"index": self.indexes[-1] if self.indexes else 0, "wait": "1s"})
                except httpx.HTTPError:
                    response = None
                if response is not None and "X-Consul-Index" in response.headers:
                    self.indexes.append(index_of(response))
                self._stop.wait(0.05)


def rostra(server: Machine, *arguments: str) -> str:
    """A command as an operator types it."""
    done = server.site.program.run(server.site.directory, *arguments, env={"CONSUL_HTTP_ADDR": server.http, "CONSUL_HTTP_TOKEN": ROOT})
    assert done.returncode == 0, done.stderr
    return done.stdout


def fill(server: Machine) -> dict[str, object]:
    """Something of every kind, which ``contents`` finds again."""
    api = server.api
    api.register("printer", "10.0.0.41", Service={"Service": "print", "Port": 631}, Check={"Name": "paper", "Status": "passing"})
    session = api.put("/v1/session/create", {"Node": "printer", "NodeChecks": ["paper"], "Name": "one"}).json()["ID"]
    assert api.put(f"/v1/kv/app/config?acquire={session}", {"a": 1}).json()
    api.put("/v1/acl/policy", {"Name": "reader", "Rules": 'key_prefix "app/" { policy = "read" }'})
    api.put("/v1/acl/token", {"Description": "of a reader", "Policies": [{"Name": "reader"}]})
    return contents(server)


def contents(server: Machine) -> dict[str, object]:
    api = server.api
    keys = [{name: key[name] for name in ("Key", "Value", "Session")} for key in api.get("/v1/kv/?recurse").json()]
    services = [(each["ServiceName"], each["Address"], each["ServicePort"]) for each in api.get("/v1/catalog/service/print").json()]
    sessions = [(each["ID"], each["Node"]) for each in api.get("/v1/session/list").json()]
    tokens = sorted((each["AccessorID"], each["Description"]) for each in api.get("/v1/acl/tokens").json())
    return {"keys": keys, "services": services, "sessions": sessions, "tokens": tokens}


def save(servers: Site, file: Path) -> int:
    """Returns the index of the backup."""
    rostra(servers["s1"], "snapshot", "save", str(file))
    found = re.search(r"^Index +(\d+)$", rostra(servers["s1"], "snapshot", "inspect", str(file)), re.MULTILINE)
    assert found
    return int(found[1])


def change(servers: Site, commands: Sequence[Sequence[str]]) -> None:
    """Stops every server, and starts them with other flags, the first one first."""
    for server in servers.machines:
        server.kill()
    for server, flags in zip(servers.machines, commands, strict=True):
        server.flags = [*(flag for flag in server.flags if not flag.startswith("-bootstrap")), *flags]
        server.start()
        eventually(server.leader, 30, f"{server.name} knows a leader")
    servers.wait_for_leader()
    wait_for_the_token(servers)


def wait_for_the_token(servers: Site) -> None:
    """The first leader of a log stores the management token after its election."""
    eventually(
        lambda: all(server.api.get("/v1/acl/token/self").is_success for server in servers.machines), 30, "the management token works"
    )


def test_a_cluster_moves_from_raft_to_etcd_and_back_with_all_its_data(tmp_path: Path) -> None:
    servers = servers_in(tmp_path, 3, [ACCESS], first_host=11, network=NETWORK)
    for server in servers.machines:
        server.api.act_for(ROOT)
    with etcd.started(Etcd(tmp_path)) as cluster, started(servers):
        commands = [server.flags for server in servers.machines]
        wait_for_the_token(servers)
        data = fill(servers["s1"])
        watchers = [Watcher(server, path) for server in servers.machines for path in PATHS]
        with ExitStack() as watching:
            for watcher in watchers:
                watching.enter_context(watcher)
            eventually(lambda: all(watcher.indexes for watcher in watchers), 30, "every watcher has an answer")
            index = save(servers, tmp_path / "raft.snap")
            on_etcd = ["-consensus-engine=etcd", *(f"-etcd-endpoint={endpoint}" for endpoint in cluster.endpoints)]
            change(servers, [[*on_etcd, f"-hcl=etcd {{ first_index = {index + 1000} }}"]] * 3)
            rostra(servers["s1"], "snapshot", "restore", str(tmp_path / "raft.snap"))
            assert [contents(server) for server in servers.machines] == [data] * 3

            index = save(servers, tmp_path / "etcd.snap")
            for server, command in zip(servers.machines, commands, strict=True):
                server.flags = command
            change(servers, [["-bootstrap-expect=1", f"-hcl=raft_first_index = {index + 1000}"], [], []])
            rostra(servers["s1"], "snapshot", "restore", str(tmp_path / "etcd.snap"))
            assert [contents(server) for server in servers.machines] == [data] * 3
            servers.wait_for_voters(3)
            eventually(lambda: all(watcher.indexes[-1] > index for watcher in watchers), 30, "every watcher has seen the new log")
        for watcher in watchers:
            assert watcher.indexes == sorted(watcher.indexes), watcher.url
            assert watcher.indexes[0] < index
            assert watcher.indexes[-1] > index
