"""The node under test and the rest of its cluster, as containers. It performs the steps that act on processes, and judges nothing."""

import itertools
import re
import signal
import uuid
from dataclasses import dataclass
from pathlib import Path

from tests.support.waiting import Stopwatch

from ..harness import etcd
from ..harness.defaults import GOSSIP_KEY
from ..harness.program import prepared_rostra
from ..operations.containers import OUTSIDE, Container, Names, Network, new_volume
from .plan import NODE, Access, Action, Local, State, Step

NAME_PREFIX = "host-"
LOCAL_PORT = 8515
COMMON = {
    "HINTS": "",
    "ROSTRA_CLIENT_ADDR": "0.0.0.0",
    "ROSTRA_RETRY_INTERVAL": "2s",
    "ROSTRA_AUTOPILOT_SERVER_STABILIZATION_TIME": "1s",
}


@dataclass
class Host:
    """What outlives a process."""

    name: str
    network: Network
    directory: Path


class Node:
    """A process that exits is started again, as by a service manager."""

    def __init__(self, engine, layout):
        self.state = State(layout)
        self.admin_token = "" if layout.access is Access.OPEN else str(uuid.uuid4())
        self.configured_token = str(uuid.uuid4())
        """The secret in ``acl.tokens.default``."""
        self._engine = engine
        self._names = Names()
        self._host_numbers = itertools.count(1)
        self._hosts = {}
        self._containers = {}
        self._outages = {}
        """For each process that was stopped and does not serve again yet, the time since then."""
        self._cluster_settings = COMMON | self._prepare_access() | self._prepare_storage()
        self.others = []
        for number in range(1, layout.other_servers + 1):
            self.others.append(self._start_other_server(number))
        for process in layout.processes:
            self._start(process)

    @property
    def layout(self):
        return self.state.layout

    @property
    def name(self):
        return self._cluster_settings.get("ROSTRA_NODE_NAME") or self._host("gossip").name

    @property
    def checker(self):
        """The process that runs the health checks, if any."""
        return {Local.OWN_PROCESS: "local", Local.FULL_GATEWAY: "gateway", Local.ABSENT: None}[self.layout.local]

    def address(self, process):
        return self._host(process).network.address

    def perform(self, step):
        processes = self.layout.processes if step.process == NODE else [step.process]
        if step == Step(Action.ADD_LOCAL, "local") and not self.layout.shares_directory and "gateway" not in self.state.down:
            processes.append("gateway")  # it needs -local
        self.state = self.state.after(step)
        if step.action in (Action.REPLACE_TOKEN, Action.WAIT):
            return
        for process in reversed(processes):
            self._stop(process, signal.SIGKILL if step.action in (Action.KILL, Action.EMPTY) else signal.SIGTERM)
        if step.action is Action.EMPTY:
            self._host(step.process).directory = new_volume()
        elif step.action is Action.RENAME:
            self._move(self._host(step.process))
        if step.action not in (Action.STOP, Action.KILL):
            for process in processes:
                self._start(process)

    def supervise(self):
        """Restarts the processes that have exited, and returns how long each outage has lasted so far."""
        self._engine.restart_exited()
        lasted_s = {process: watch.elapsed_s for process, watch in self._outages.items()}
        for process, container in self._containers.items():
            if "listening" in container.process.output:
                self._outages.pop(process, None)
        return lasted_s

    @property
    def out_of_service(self):
        """The processes that are down, or that have started and still wait for another one."""
        return set(self._outages)

    def status(self):
        environment = {"CONSUL_HTTP_ADDR": f"{self.address('gateway')}:8500", "CONSUL_HTTP_TOKEN": self.admin_token}
        return prepared_rostra().run(self._engine.logs, "status", env=environment)

    def _host(self, process):
        key = NODE if self.layout.shares_directory else process
        if key not in self._hosts:
            self._hosts[key] = Host(*self._new_machine(), new_volume())
        return self._hosts[key]

    def _new_machine(self):
        name = f"{NAME_PREFIX}{next(self._host_numbers)}"
        return name, Network(name, next(self._engine.numbers))

    def _move(self, host):
        host.network.remove()
        host.name, host.network = self._new_machine()

    def _start(self, process):
        host = self._host(process)
        self._outages.setdefault(process, Stopwatch())
        self._names.point(process, host.network.address)
        settings = self._settings(process)
        self._containers[process] = Container(self._engine, self._names, process, settings, host.directory, host.name, network=host.network)

    def _stop(self, process, number):
        if container := self._containers.pop(process, None):
            self._outages.setdefault(process, Stopwatch())
            container.remove(number)

    def _settings(self, process):
        """All processes share one configuration, except for the port of ``local``."""
        layout, settings = self.layout, self._cluster_settings | self._join_settings()
        if layout.is_server:
            settings["ROSTRA_BOOTSTRAP_EXPECT"] = str(1 + layout.other_servers)
        if layout.access is not Access.OPEN:
            settings["ROSTRA_ACL_TOKENS_DEFAULT"] = self.configured_token
        if layout.local is Local.FULL_GATEWAY:
            settings["ROSTRA_FULL_GATEWAY"] = "true"
        if not layout.shares_directory:
            settings["ROSTRA_GRPC_ADDR"] = f"0.0.0.0:{LOCAL_PORT}" if process == "local" else "0.0.0.0"
            settings |= {
                f"ROSTRA_UPSTREAMS_{each.upper()}": each for each in ("gossip", "consensus", "catalog") if each in layout.processes
            }
            if layout.local is Local.OWN_PROCESS:
                settings["ROSTRA_UPSTREAMS_LOCAL"] = f"local:{LOCAL_PORT}"
        return settings

    def _join_settings(self):
        return {"ROSTRA_RETRY_JOIN": ",".join(each.address for each in self.others)} if self.others else {}

    def _start_other_server(self, number):
        settings = self._cluster_settings | self._join_settings() | {"ROSTRA_SERVER": "true"}
        settings["ROSTRA_BOOTSTRAP_EXPECT"] = str(self.layout.other_servers + self.layout.is_server)
        if self.admin_token:
            settings["ROSTRA_ACL_TOKENS_DNS"] = self.admin_token
        return Container(self._engine, self._names, "agent", settings, hostname=f"server-{number}")

    def _prepare_access(self):
        if self.layout.access is Access.SECURE:
            return self._create_secrets()
        if self.layout.access is Access.OPEN:
            return {}
        tokens = {f"ROSTRA_ACL_TOKENS_{slot}": self.admin_token for slot in ("INITIAL_MANAGEMENT", "AGENT")}
        return {"ROSTRA_ACL_ENABLED": "true", "ROSTRA_ENCRYPT": GOSSIP_KEY, "ROSTRA_ACL_DEFAULT_POLICY": "deny", **tokens}

    def _create_secrets(self):
        run, logs = prepared_rostra().run, self._engine.logs
        run(logs, "init", "-servers", "catalog", "secrets").check_returncode()
        (key := logs / "work/secrets/node.key").touch(0o600)
        key.write_text(run(logs, "node", "key").stdout)
        self.admin_token = re.search(r"TOKEN='?([\w-]+)", key.with_name("admin.env").read_text())[1]
        files = {"ROSTRA_INIT_FROM": "secrets/cluster.json", "ROSTRA_NODE_KEY_FILE": "secrets/node.key"}
        return files | {"ROSTRA_NODE_NAME": f"{NAME_PREFIX}with-key"}  # a node key needs a configured name

    def _prepare_storage(self):
        if not self.layout.is_on_etcd:
            return {}
        etcd.NETWORK = OUTSIDE.removesuffix(".1")
        self._etcd = etcd.Etcd(new_volume(), 1)
        self._etcd.start()
        return {"ROSTRA_CONSENSUS_ENGINE": "etcd", "ROSTRA_ETCD_ENDPOINTS": self._etcd.endpoints[0]}
