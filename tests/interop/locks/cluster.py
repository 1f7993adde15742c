"""The nodes of one scene, of rostra or of Consul. Each process has a network namespace of its own, and the default timeouts."""

import signal
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from tests.process.faults import access
from tests.process.faults.etcd import Etcd
from tests.process.faults.fleet import MEMBERS
from tests.process.faults.machine import Location, Machine
from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import FIVE
from tests.process.harness.http import Api, Json
from tests.process.harness.lan import Lan
from tests.process.harness.machines import DEFAULT_PORTS
from tests.process.harness.program import Program
from tests.support.waiting import eventually

from .scenes import NOT_SERVER, Mode, Place, Scene

SERVERS: Final = ("s1", "s2", "s3")
SPLIT_SERVER: Final = "s3"
"""The server that runs as five processes, in a scene that has one."""
APPLICATIONS: Final = "applications"
APPLICATION_RULES: Final = """
key_prefix "" { policy = "write" }
session_prefix "" { policy = "write" }
service "vault" { policy = "write" }
agent_prefix "" { policy = "read" }
"""


class Node(Machine):
    """An agent, a replica or the five processes of a server. ``hosts`` has the name of the host of each command."""

    def __init__(self, name: str, hosts: Mapping[str, str], lan: Lan, program: Program, directory: Path, flags: Sequence[str]) -> None:
        found = {command: lan.hosts[host] for command, host in hosts.items()}
        locations = {command: Location(host, host.program(program), directory / host.name) for command, host in found.items()}
        own = next(iter(locations.values()))
        super().__init__(own.host, own.program, own.directory, [f"-node={name}", *flags])
        self._elsewhere = {command: location for command, location in locations.items() if location is not own}
        self._hosts = found
        self.name = name
        self.log = directory / f"{name}.log"
        self.client_address = self.location_of("gateway").host.client_address
        self.raft_address = f"{self.location_of('consensus').host.address}:{DEFAULT_PORTS.server}"
        self.api = Api(f"{self.client_address}:{DEFAULT_PORTS.http}")

    def commands(self) -> Mapping[str, Sequence[str]]:
        return {command: [command, *self._command, *self._flags_of(command)] for command in self._hosts}

    def send(self, number: signal.Signals, *only: str) -> None:
        """Sends the signal to all processes, or only to those with these names."""
        self._send(number, *(only or self._hosts))

    def read(self, path: str) -> Json:
        return self.api.get(path).raise_for_status().json()

    def _flags_of(self, command: str) -> list[str]:
        location = self.location_of(command)
        flags = [f"-client={location.host.client_address}"]
        if self.name != Place.REPLICA:
            flags += [f"-bind={location.host.address}", f"-data-dir={location.data}"]
        if len(self._hosts) > 1:
            flags += ["-full-gateway", f"-grpc-addr={location.host.address}"]
            flags += [f"-{role}={self._hosts[role].address}" for role in ("gossip", "consensus", "catalog")]
        return flags


class Cluster:
    """Three servers, and the client and the replica if the scene has holders there."""

    def __init__(self, scene: Scene, program: Program, lan: Lan, directory: Path) -> None:
        self._scene = scene
        self._lan = lan
        self._etcd = Etcd([lan.hosts[name] for name in _members(scene)], directory, has_tls=False)
        self._nodes = {name: Node(name, hosts, lan, program, directory, self._flags_of(name)) for name, hosts in _layout(scene).items()}
        self.servers = [self._nodes[name] for name in SERVERS]
        self.token = access.secret_of(APPLICATIONS) if scene.mode is Mode.ACLS else ""
        """For the holders and their rivals."""

    @staticmethod
    def host_names(scene: Scene) -> list[str]:
        return [*(host for hosts in _layout(scene).values() for host in hosts.values()), *_members(scene)]

    @contextmanager
    def running(self) -> Generator[Cluster]:
        """Enters when every node serves. The log of each node is in the directory after leaving."""
        with ExitStack() as stack:
            stack.enter_context(self._etcd.running())
            for node in self._nodes.values():
                stack.enter_context(closing(node.api))
                stack.callback(node.kill)
            for server in self.servers:
                server.start()
            if self._scene.mode is Mode.ACLS:
                self._create_tokens()
            for name in self._nodes.keys() - SERVERS:
                self._nodes[name].start()
            self.wait_until_healthy()
            if self._scene.split:
                eventually(self._position_split_server, SOON_S, f"the split server is the {self._scene.split}")
            yield self

    def wait_until_healthy(self) -> None:
        eventually(self._is_healthy, SOON_S, "every node serves, and all servers vote")

    def roles(self) -> tuple[dict[Place, Node], Node]:
        """Returns the node at each place, and the remaining follower."""
        leader = eventually(self._leader, SOON_S, "the servers agree on a leader")
        spare, follower = (server for server in self.servers if server is not leader)
        others = {place: self._nodes[place] for place in NOT_SERVER if place in self._nodes}
        return {Place.LEADER: leader, Place.FOLLOWER: follower, **others}, spare

    def _leader(self) -> Node | None:
        named = {server.read("/v1/status/leader") for server in self.servers}
        return next((server for server in self.servers if named == {server.raft_address}), None)

    def _is_healthy(self) -> bool:
        first = self.servers[0]
        passing = {check["Node"] for check in first.read("/v1/health/state/passing") if check["CheckID"] == "serfHealth"}
        voters = [server for server in first.read("/v1/operator/raft/configuration")["Servers"] if server["Voter"]]
        do_all_serve = all(node.read("/v1/catalog/nodes") for node in self._nodes.values())
        return do_all_serve and passing >= self._nodes.keys() - {Place.REPLICA} and len(voters) == len(SERVERS)

    def _position_split_server(self) -> bool:
        """Returns whether it has its role. Otherwise, transfers the leadership."""
        split, leader = self._nodes[SPLIT_SERVER], self._leader()
        if leader and (leader is split) == (self._scene.split is Place.LEADER):
            return True
        successor = split if self._scene.split is Place.LEADER else self.servers[0]
        identifier = successor.read("/v1/agent/self")["Config"]["NodeID"]
        successor.api.ask("POST", f"/v1/operator/raft/transfer-leader?id={identifier}")
        return False

    def _create_tokens(self) -> None:
        for node in self._nodes.values():
            node.api.act_for(access.secret_of("operator"))
        first = self.servers[0]
        eventually(partial(first.read, "/v1/acl/token/self"), SOON_S, "the management token works")
        requests = [
            *access.requests_for_agents(dict.fromkeys(self._nodes, access.PRIMARY)),
            ("/v1/acl/policy", {"Name": APPLICATIONS, "Rules": APPLICATION_RULES}),
            ("/v1/acl/token", access.token(APPLICATIONS, Policies=[{"Name": APPLICATIONS}])),
        ]
        for path, body in requests:
            first.api.put(path, body).raise_for_status()

    def _flags_of(self, name: str) -> list[str]:
        has_acls = self._scene.mode is Mode.ACLS
        if name == Place.REPLICA:
            servers = f"-servers={','.join(self._server_addresses('consensus'))}"
            return [servers, f"-hcl={access.REPLICA_SETTINGS}"] if has_acls else [servers]
        flags = ["-hcl=disable_update_check = true", "-retry-interval=1s"]
        flags += [f"-retry-join={address}" for address in self._server_addresses("gossip")]
        if has_acls:
            flags.append(f"-hcl={access.settings_of(name, is_far=False)}")
        if name not in SERVERS:
            return flags
        if self._scene.mode is Mode.ETCD:
            return [*flags, "-server", *self._etcd.flags_of_server(SERVERS.index(name))]
        return [*flags, "-server", f"-bootstrap-expect={len(SERVERS)}"]

    def _server_addresses(self, role: str) -> list[str]:
        layout = _layout(self._scene)
        return [self._lan.hosts[layout[name].get(role, name)].address for name in SERVERS]


def _layout(scene: Scene) -> dict[str, dict[str, str]]:
    """Returns the name of the host of each command, by node."""
    layout = {name: {"agent": name} for name in SERVERS}
    if scene.split:
        layout[SPLIT_SERVER] = {process: f"{SPLIT_SERVER}-{process}" for process in FIVE}
    for place, command in ((Place.CLIENT, "agent"), (Place.REPLICA, "gateway")):
        if place in scene.places:
            layout[place.value] = {command: place.value}
    return layout


def _members(scene: Scene) -> Sequence[str]:
    return MEMBERS if scene.mode is Mode.ETCD else ()
