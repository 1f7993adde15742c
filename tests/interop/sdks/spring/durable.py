"""The layouts with data directories, for tests of restarts and of a lost leader.

Each has two servers, so the cluster has no leader while the second one is down.
"""

from contextlib import ExitStack, contextmanager

from tests.interop.sdks.layouts import ACLS, MANAGEMENT_TOKEN, NODE
from tests.interop.sdks.toolchains import tool
from tests.process.harness.defaults import SOON_S, STABLE_LEADER
from tests.process.harness.deployment import FIVE, HOST, Deployment
from tests.process.harness.program import Program
from tests.process.harness.replicas import Replica
from tests.process.harness.running import Running
from tests.support.ports import Ports
from tests.support.waiting import eventually

SHORT_HOLD = '-hcl=performance { rpc_hold_timeout = "2s" }'
"""Without a leader, a request fails after this time."""


class ConsulServer(Deployment):
    def start_one(self, name):
        arguments = [*self.commands[name], "-hcl=disable_update_check = true"]
        self.running[name] = Running(Program([tool("consul")]), self.directory, arguments)
        return self.running[name]


class DurableCluster:
    """Applications connect to ``entry``, which is the first server or a replica in front of it."""

    def __init__(self, layout, directory):
        self._first = _server(layout, directory, NODE)
        join = f"-retry-join={HOST}:{self._first.ports.serf_lan}"
        self._second = _server("consul" if layout == "consul" else "agent", directory, "n2", join, "-retry-interval=1s")
        self.entry = Replica(directory / "replica", [self._first], ACLS, SHORT_HOLD) if layout == "replica" else self._first
        self.members = {self._first, self._second, self.entry}

    def start(self):
        """Starts every process that is not running, and waits until a write succeeds."""
        for member in self.members:
            member.api.act_for(MANAGEMENT_TOKEN)
            for name in member.commands:
                if not member.is_running(name):
                    member.start_one(name)
        eventually(self._accepts_writes, SOON_S, "a write succeeds")

    def _accepts_writes(self):
        """Consul accepts keys earlier than tokens, because it starts in its legacy ACL mode."""
        return self.entry.api.put("/v1/acl/token", {}).raise_for_status()

    def restart(self):
        """Kills and starts the first server and its replica."""
        self.entry.kill()
        self._first.kill()
        self.start()

    @contextmanager
    def without_leader(self):
        self._second.kill()
        try:
            eventually(lambda: self._first.api.get("/v1/status/leader").json() == "", SOON_S, "there is no leader")
            yield
        finally:
            self.start()


@contextmanager
def durable_cluster(layout, directory):
    cluster = DurableCluster(layout, directory)
    with ExitStack() as stack:
        for member in cluster.members:
            stack.callback(member.stop)
        try:
            cluster.start()
        except AssertionError as error:
            error.add_note("\n".join(member.output[-3000:] for member in cluster.members))
            raise
        yield cluster


def _server(layout, directory, node, *more):
    ports = Ports.free()
    flags = ["-server", "-bootstrap-expect=2", f"-node={node}", f"-bind={HOST}", f"-data-dir={directory / node / 'data'}"]
    flags += [*ports.flags(), ACLS, STABLE_LEADER, SHORT_HOLD, *more]
    if layout == "five-processes":
        commands = {role: [role, *flags, "-hcl=full_gateway = true"] for role in FIVE}
    else:
        commands = {"agent": ["agent", *flags]}
    kind = ConsulServer if layout == "consul" else Deployment
    return kind(directory / node, node, ports, commands)
