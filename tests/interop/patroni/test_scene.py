"""The guide to programs as a whole, on a secure cluster: Patroni, Prometheus, and an external node of Terraform, through restarts.

On a loaded machine a restart can take any time, so gossip and Patroni get long timeouts. With ``SCENE_TIMED=1`` they have their defaults.
``pytest -s`` shows the times: DNS should drop the external node within 7 s, its check's interval and 2 s.
"""

import os
import re
import signal
import socket
import subprocess
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager

import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine
from tests.support.waiting import Stopwatch, eventually

from ...process.admission.granted import SecureCluster
from ...process.harness.deployment import TRUSTING
from ...process.harness.program import this_rostra
from ..stack.agent import cluster_of_init, grant_by_guide
from ..stack.isolation import isolated
from ..stack.programs import Prometheus, from_guide
from ..stack.terraform import needs_terraform, register_by_guide
from .members import Member, binaries, members
from .observers import Names, always_in_dns, holder, wait_for

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

IS_TIMED = os.environ.get("SCENE_TIMED") == "1"
FLAGS = () if IS_TIMED else (TRUSTING,)
TIMES_S = {"ttl": 30, "retry_timeout": 10} if IS_TIMED else {"ttl": 300, "retry_timeout": 120}
"""Patroni's ``loop_wait`` stays at 1 s, so that it meets each restart of its agent."""
EXTERNAL = ("10.20.0.5", 5432)
"""The target of the guide's check."""


@needs_terraform
@isolated
def test_a_database_and_an_external_node_stay_in_dns_while_every_agent_restarts() -> None:
    binaries()
    subprocess.run(["ip", "address", "add", EXTERNAL[0], "dev", "lo"], check=True)
    with cluster_of_init(*FLAGS, servers=3) as cluster, Prometheus() as prometheus:
        block = cluster.grant("external-checks", "-for=ext-", name="runners").settings
        block = re.sub(r"\[.*\]", '["10.20.0.0/16"]', block)
        machines = [cluster.add_client(name, f"-hcl={block}") for name in ("db-1", "db-2")]
        names = {"primary.shop": [machines[0].host], "replica.shop": [machines[1].host], "billing": [EXTERNAL[0]]}

        with database(cluster, machines) as (primary, replica), socket.create_server(EXTERNAL, backlog=1000):
            grant = grant_by_guide(cluster, "metrics")
            prometheus.start(grant.settings + from_guide("job_name: patroni").replace("TOKEN", grant.token))
            terraform = register_by_guide(cluster)
            wait_for(cluster.client, names)

            restart_in_turn(cluster, names)

            primary.query("CREATE TABLE notes AS SELECT 'kept' AS note")
            eventually(lambda: replica.query("SELECT note FROM notes") == "kept", SOON_S, "the replica follows")
            assert "demot" not in primary.log.read_text().lower()
            roles = {f"{machines[0].host}:8008": "1", f"{machines[1].host}:8008": "0"}
            eventually(lambda: scraped(prometheus, "patroni_primary") == roles, SOON_S, "Prometheus has found both members")
            terraform("plan -detailed-exitcode")

        wait_for(cluster.client, {"billing": []})
        close_external_port(cluster.client, machines)


@contextmanager
def database(cluster: SecureCluster, machines: Sequence[Machine]) -> Generator[Sequence[Member]]:
    """A member on each machine. The first one leads."""
    recipe = from_guide('scope: "shop"').replace("TOKEN", grant_by_guide(cluster, "shop-db").token)
    with members([each.api.address for each in machines], [each.host for each in machines], api_port=8008) as both:
        for member in both:
            member.configure(recipe, **TIMES_S)
            member.start()
            eventually(lambda: holder(cluster.client), SOON_S, "the first member leads")
        yield both


def restart_in_turn(cluster: SecureCluster, names: Names) -> None:
    """Servers first, each with the signal of ``systemctl restart``."""
    if IS_TIMED:
        cluster.site.program = this_rostra()  # a prepared process would save the time of its imports
    session = holder(cluster.client)
    for machine in cluster.site.machines:
        witness = cluster.servers[0] if machine is cluster.client else cluster.client
        with always_in_dns(witness, names):
            watch = Stopwatch()
            machine.stop(signal.SIGUSR2).start().serves()
            print(f"{machine.name} serves {watch.elapsed_s:.1f} s after the signal")
            wait_until_synced(machine)
        assert holder(witness) == session, machine.name


def close_external_port(witness: Machine, runners: Sequence[Machine]) -> None:
    """Closes it just after a check has passed, which is the worst time. Then again, just after its runner has left."""

    def runner() -> str:
        return str(re.findall(r"(\S+) runs the check", witness.cli("explain", "billing"))[0])

    def wait_until_dropped(when: str) -> None:
        watch = Stopwatch()
        wait_for(witness, {"billing": []})
        print(f"{when}, DNS drops the external node after {watch.elapsed_s:.1f} s")

    with socket.create_server(EXTERNAL):
        wait_for(witness, {"billing": [EXTERNAL[0]]})
    wait_until_dropped("with the same runner")

    with socket.create_server(EXTERNAL):
        wait_for(witness, {"billing": [EXTERNAL[0]]})
        with always_in_dns(witness, {"billing": [EXTERNAL[0]]}):
            {each.name: each for each in runners}[runner()].stop(signal.SIGTERM)
    wait_until_dropped("after a change of runner")


def wait_until_synced(machine: Machine) -> None:
    """A new registration reaches the catalog only with the first sync of the process."""
    machine.api.put("/v1/agent/service/register", {"Name": machine.name}).raise_for_status()
    wait_for(machine, {machine.name: [machine.host]})


def scraped(prometheus: Prometheus, metric: str) -> Mapping[str, str]:
    samples = prometheus.call("GET", f"/api/v1/query?query={metric}")["data"]["result"]
    return {each["metric"]["instance"]: each["value"][1] for each in samples}
