"""Real programs keep their lead while their agent restarts. Each is judged by what it does, not by its session.

On a loaded machine a restart can take any time, so the programs get long timeouts. With ``SCENE_TIMED=1`` they have their defaults, and
the agent finally stays away: ``pytest -s`` then shows when each one gives up, for the guide to upgrades.
"""

import os
import shutil
import signal
import sys
from collections.abc import Callable, Mapping
from contextlib import ExitStack

import pytest

from tests.process.harness.machines import Machine
from tests.support.sizes import sized
from tests.support.waiting import Stopwatch, eventually

from ...process.admission.granted import SecureCluster
from ...process.harness.deployment import TRUSTING
from ...process.harness.program import Program, this_rostra
from ...process.harness.running import Running
from ..patroni.members import Member, binaries, members
from .agent import cluster_of_init
from .isolation import isolated
from .programs import LIMIT_S, WEB_JOB, Nomad, Vault

pytestmark = [pytest.mark.process, pytest.mark.timeout(600), pytest.mark.skipif(not shutil.which("consul"), reason="needs consul")]

IS_TIMED = os.environ.get("SCENE_TIMED") == "1"
TTL_S = 15 if IS_TIMED else 300
LOCK_FLAGS = () if IS_TIMED else ("-monitor-retry=60",)
PATRONI_TIMES_S = {"ttl": 30, "retry_timeout": 10} if IS_TIMED else {"ttl": 300, "retry_timeout": 120}
CHILD = "trap 'echo lost; exit' TERM; echo holds; while kill -0 $PPID; do sleep 0.2; done"
PYTHON = f"""
import asyncio
from rostra.client import Client

async def main():
    async with Client() as client, client.lock("python", ttl={TTL_S}):
        print("holds", flush=True)
        try:
            await asyncio.Event().wait()
        finally:
            print("lost", flush=True)

asyncio.run(main())
"""

type Judge = Callable[[], bool]
"""Says whether a program has led without a break."""


@pytest.mark.parametrize("at", ["client", "server"])
@isolated
def test_programs_keep_their_lead_through_restarts_of_their_agent(at: str) -> None:
    binaries()
    with cluster_of_init(TRUSTING, servers=3 if at == "server" else 1) as cluster, ExitStack() as stack:
        agent = leader_of(cluster) if at == "server" else cluster.client
        (patroni,) = stack.enter_context(members(agent.api.address, [agent.host]))
        patroni.configure(cluster.grant("patroni", "-for=shop").settings, **PATRONI_TIMES_S)
        patroni.start()
        judges = {
            "Vault": start_vault(stack, cluster, agent),
            "Nomad": start_nomad(stack, cluster, agent),
            "Patroni": lambda: "demot" not in patroni.log.read_text().lower(),
            "consul lock": start_holder(stack, cluster, agent, str(shutil.which("consul")), "lock", *LOCK_FLAGS, "theirs", CHILD),
            "rostra lock": start_holder(stack, cluster, agent, *this_rostra().command, "lock", *LOCK_FLAGS, "ours", CHILD),
            "Python": start_holder(stack, cluster, agent, sys.executable, "-c", PYTHON),
        }
        wait_for_cycles(patroni, 1)

        for _ in range(sized(1, full=10)):
            watch = Stopwatch()
            agent.stop(signal.SIGUSR2).start().serves()
            print(f"the {at} serves {watch.elapsed_s:.1f} s after the signal")
            wait_for_cycles(patroni, 4)  # by then the others have asked again too
            assert [name for name, leads in judges.items() if not leads()] == []
            assert patroni.query("SELECT pg_is_in_recovery()") == "f"
            eventually(lambda: agent.dns.addresses("web.service.consul") and agent.dns.addresses("active.vault.service.consul"), LIMIT_S)
        if IS_TIMED:
            print_limits(agent, judges)


def leader_of(cluster: SecureCluster) -> Machine:
    eventually(lambda: len(cluster.client.voters()) == len(cluster.servers), LIMIT_S, "all servers vote")
    host = cluster.client.api.get("/v1/status/leader").json().partition(":")[0]
    return next(each for each in cluster.servers if each.host == host)


def start_vault(stack: ExitStack, cluster: SecureCluster, agent: Machine) -> Judge:
    vault = stack.enter_context(Vault(cluster.grant("vault").token))
    vault.start(agent.api.address, session_ttl_s=TTL_S)
    vault.initialize()
    vault.unseal()
    vault.wait_until_active()
    return lambda: "leadership lost" not in vault.log.read_text()


def start_nomad(stack: ExitStack, cluster: SecureCluster, agent: Machine) -> Judge:
    """Nomad elects its leader by itself. What it could lose is a task with a check and a template."""
    nomad = stack.enter_context(Nomad(cluster.grant("nomad").token))
    agent.api.put("/v1/acl/policy", {"Name": "colour", "Rules": 'key "colour" { policy = "read" }'}).raise_for_status()
    agent.api.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", {"Policies": [{"Name": "colour"}]}).raise_for_status()
    nomad.start(agent.api.address)
    nomad.run(WEB_JOB)
    eventually(lambda: nomad.allocations() and agent.api.get("/v1/health/service/web?passing").json(), LIMIT_S, "the task is healthy")

    def tasks() -> list[tuple[str, int]]:
        return [(each["ID"], each["TaskStates"]["web"]["Restarts"]) for each in nomad.allocations()]

    before = tasks()
    return lambda: tasks() == before


def start_holder(stack: ExitStack, cluster: SecureCluster, agent: Machine, *command: str) -> Judge:
    variables = {"CONSUL_HTTP_ADDR": agent.api.address, "CONSUL_HTTP_TOKEN": cluster.site.token}
    holder = Running(Program(command, variables), cluster.site.directory, ())
    stack.callback(holder.kill)
    eventually(lambda: "holds" in holder.lines or not holder.is_running, LIMIT_S)
    assert holder.is_running, holder.output
    return lambda: holder.is_running and "lost" not in holder.lines


def wait_for_cycles(patroni: Member, count: int) -> None:
    def cycles() -> int:
        return patroni.log.read_text().count("the leader with the lock")

    seen = cycles()
    eventually(lambda: cycles() >= seen + count, LIMIT_S, "Patroni goes on as the leader")


def print_limits(agent: Machine, judges: Mapping[str, Judge]) -> None:
    watch, leading = Stopwatch(), dict(judges)
    agent.stop(signal.SIGUSR2)

    def poll() -> bool:
        for name in [name for name, leads in leading.items() if not leads()]:
            print(f"{name} gives up after {watch.elapsed_s:.1f} s")
            del leading[name]
        return watch.elapsed_s > 30

    eventually(poll, LIMIT_S)
    assert list(leading) == ["Nomad"]
