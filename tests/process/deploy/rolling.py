"""Three servers whose programs are replaced one at a time, under ``Load``.

``python -m tests.process.deploy.rolling`` upgrades from the last release to this version, and with ``-from PATH`` from any installed one.
"""

import argparse
import os
import signal
import sys
import tempfile
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.support.waiting import eventually

from ..admission.secrets import init, token_in
from ..etcd.cluster import LONG_LEASES
from ..harness import etcd
from ..harness.defaults import SOON_S
from ..harness.machines import Machine, Site, site_in
from ..harness.program import Program, this_rostra
from .load import Load
from .previous import LAST, commit_of, program_of

RAFT, ETCD = "raft", "etcd"
PATIENT_GOSSIP = "-hcl=gossip_lan { suspicion_mult = 60 }"
"""A restart on a busy machine takes longer than gossip waits by default, which would invalidate the node's sessions."""


class Rolling:
    """Three servers on ``site``, each with a process for each of ``roles``. Any agent that a test adds to the site joins them."""

    def __init__(self, site: Site, engine: str, roles: Sequence[str]) -> None:
        self.site = site
        self.servers = [site.machine(f"s{number}", "-server", "-bootstrap-expect=3") for number in (1, 2, 3)]
        self._engine = engine
        self._roles = roles
        site.flags += [f"-retry-join={server.lan}" for server in self.servers]

    def start(self, program: Program, servers: Sequence[Machine] = ()) -> None:
        """Starts these servers, or else all, and waits until they serve."""
        for server in servers or self.servers:
            server.api.act_for(self.site.token)
            server.start(roles=self._roles, program=program)
        for server in servers or self.servers:
            self.wait_until_serving(server)

    def wait_until_serving(self, server: Machine) -> None:
        """Waits until all processes of the server are ready, and a linearizable read shows it as a healthy node."""

        def serves() -> bool:
            listed = server.api.get("/v1/console/status").raise_for_status().json()["services"]
            started = {(process.pid, "running") for process in server.processes if process.is_running}
            assert {(each["pid"], each["state"]) for each in listed} == started
            checks = server.api.get(f"/v1/health/node/{server.name}?consistent").json()
            return ("serfHealth", "passing") in [(check["CheckID"], check["Status"]) for check in checks]

        eventually(serves, SOON_S, f"{server.name} serves")

    def leader(self) -> Machine:
        return self.site.wait_for_leader()

    def leader_last(self) -> list[Machine]:
        leader = self.leader()
        return [*(server for server in self.servers if server is not leader), leader]

    def make_leader(self, *servers: Machine) -> None:
        """Transfers leadership until one of these servers has it. Only Raft lets the caller choose the successor."""
        api = servers[0].api
        successor = f"?id={api.get('/v1/agent/self').json()['Config']['NodeID']}" if self._engine == RAFT else ""

        def leads() -> bool:
            if self.leader() in servers:
                return True
            api.ask("POST", f"/v1/operator/raft/transfer-leader{successor}")
            return False

        eventually(leads, SOON_S, f"one of {[server.name for server in servers]} leads")

    def replace(self, server: Machine, program: Program, load: Load) -> None:
        """Restarts each process of a server in turn with this program, while the load goes on."""
        for process in [each for each in server.processes if each.is_running]:
            load.wait_for_more()
            process.send(signal.SIGTERM)
            assert process.wait(SOON_S) == 0, process.output
            server.start(roles=process.arguments[:1], program=program)
            self.wait_until_serving(server)
            self.leader()

    def upgrade(self, program: Program, load: Load) -> None:
        """Replaces every server, the leader last."""
        *followers, last = self.leader_last()
        for server in followers:
            self.replace(server, program, load)
        self.make_leader(last)  # a stall may have caused an election meanwhile
        self.replace(last, program, load)
        load.wait_for_more()


@contextmanager
def rolling_in(directory: Path, *flags: str, engine: str = RAFT, roles: Sequence[str] = ("agent",)) -> Generator[Rolling]:
    """Yields the servers, and kills every process at the end. ``flags`` are for all agents. Their output is added to any error."""
    with ExitStack() as stack:
        if engine == ETCD:
            (endpoint,) = stack.enter_context(etcd.started(etcd.Etcd(directory, 1, LONG_LEASES))).endpoints
            flags += ("-consensus-engine=etcd", f"-etcd-endpoint={endpoint}")
        site = stack.enter_context(site_in(directory, "-retry-interval=1s", "-serf-wan-port=-1", PATIENT_GOSSIP, *flags))
        try:
            yield Rolling(site, engine, roles)
        except BaseException as error:
            error.add_note(site.output)
            raise


def make_secure(cluster: Rolling, program: Program) -> None:
    """Runs ``rostra init`` of this program, and gives the secrets to the servers."""
    site = cluster.site
    site.program = program
    secrets = init(site, "secrets", f"-servers={','.join(f'{server.host}:{site.admission_port}' for server in cluster.servers)}")
    site.token = token_in(secrets)
    for server in cluster.servers:
        server.flags.append(f"-init-from={secrets}/cluster.json")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-from", dest="old", default="", help="command of the version to begin with, as PATH/bin/rostra")
    parser.add_argument("-writers", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, rolling_in(Path(directory)) as cluster:
        cluster.start(Program([os.path.abspath(options.old)]) if options.old else program_of(commit_of(LAST), Path(directory) / "old"))
        with Load(cluster.servers, options.writers) as load:
            cluster.upgrade(this_rostra(), load)
        problems = load.failed + load.losses(cluster.servers)
    print(f"{len(load.acknowledged)} writes acknowledged, {len(problems)} problems, the slowest write took {load.slowest_s:.2f} s")
    for line in problems:
        print(line, file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
