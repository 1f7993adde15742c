"""Runs one cell: injects its failure, observes the cluster, repairs the failure, and waits until the cluster is healthy."""

import contextlib
import itertools
import re
import signal
import time
from dataclasses import dataclass, field

from tests.support.waiting import NOT_YET

from .cells import REPLICA_ROLES
from .layout import CLIENTS, REPLICAS, SERVERS, hosts_with, node_of, role_of

RECOVERY_S = 15.0
"""The promise: requests succeed again within this time after a failure, and after its repair."""
STEADY_S = 4.0
"""Requests have recovered when none has failed for this long."""
DIAGNOSIS_S = 45.0
HEALING_S = 60.0
POLL_S = 2.0
DESK = CLIENTS[0]
"""The operator's host. It is never the victim."""


@dataclass
class Result:
    cell: str
    victim: str
    outage_s: float = 0.0
    """From the failure until all requests succeeded again."""
    repair_outage_s: float = 0.0
    named_s: float | None = None
    status: str = ""
    problems: list[str] = field(default_factory=list)
    is_healed: bool = False


class Trial:
    """``slack`` multiplies the time limits, for a machine that runs other tests too."""

    def __init__(self, layout, traffic, slack):
        self._layout = layout
        self._traffic = traffic
        self._slack = slack

    def run(self, cell, rng):
        traffic = self._traffic
        result = Result(str(cell), self._victim(cell, rng))
        traffic.victim = result.victim
        traffic.violations.clear()
        traffic.add_dead_application()
        with self._failure(cell, result.victim):
            failed_at = time.monotonic()
            if cell.must_be_named:
                self._await_diagnosis(cell, result, failed_at)
            result.outage_s = self._outage(result, failed_at, observe_s=RECOVERY_S + STEADY_S)
            if all(traffic.has_dead_application() for _ in self._polls(failed_at, DIAGNOSIS_S)):
                result.problems.append("an application without heartbeats stays in DNS")
        repaired_at = time.monotonic()
        if problem := self.await_health():
            result.problems.append(f"not healthy after the repair: {problem}")
        else:
            result.is_healed = True
            result.repair_outage_s = self._outage(result, repaired_at, observe_s=STEADY_S)
            if lost := traffic.lost_writes():
                result.problems.append(f"acknowledged writes are lost: {sorted(lost)}")
        result.problems += sorted(set(traffic.violations))
        return result

    def await_health(self):
        """Returns what is still wrong at the time limit, or an empty text."""
        for _ in self._polls(time.monotonic(), HEALING_S):
            try:
                self._assert_health()
            except NOT_YET as error:
                problem = repr(error)
            else:
                return ""
        return problem

    def _assert_health(self):
        layout = self._layout
        for host, process in layout.processes.items():
            assert process.is_running, f"{host} has exited: {process.output[-500:]}"
        health = layout.api.get("/v1/operator/autopilot/health")
        assert health.json()["FailureTolerance"] == 1, health.text
        for host in REPLICAS:
            layout.api.get(f"http://{layout.lan.hosts[host].client_address}:9090/health/ready").raise_for_status()
        assert not (missing := self._traffic.missing_instances()), f"not in DNS: {missing}"
        status = layout.status(DESK)
        assert status["state"] == "passing", complaints(status)

    def _victim(self, cell, rng):
        if not cell.position:
            return rng.choice([host for host in hosts_with(cell.role) if host != DESK])
        leader = f"{cell.role}-{self._layout.leader()}"
        return leader if cell.position == "leader" else rng.choice([host for host in hosts_with(cell.role) if host != leader])

    @contextlib.contextmanager
    def _failure(self, cell, victim):
        layout = self._layout
        self._silent_before = {each["name"] for each in failed_replicas(layout.status(DESK))} if victim in REPLICAS else set()
        if cell.failure == "killed":
            layout.kill(victim)
            yield
            layout.start(victim)
        elif cell.failure == "frozen":
            layout.processes[victim].send(signal.SIGSTOP)
            yield
            layout.processes[victim].send(signal.SIGCONT)
        elif cell.failure == "moved":
            layout.move(victim)
            yield
        else:
            self._partition(cell, victim)
            yield
            layout.repair_network()

    def _partition(self, cell, victim):
        peers = peers_of(victim, cell.peer)
        if cell.failure == "cut both ways with":
            self._layout.lan.partition([victim], peers)
            return
        for sender, receiver in itertools.product(*(([victim], peers) if cell.failure == "cut to" else (peers, [victim]))):
            if connects(sender, receiver):
                self._layout.block_connections(sender, receiver)
            else:
                self._layout.lan.cut(sender, receiver)

    def _await_diagnosis(self, cell, result, failed_at):
        for _ in self._polls(failed_at, DIAGNOSIS_S):
            # The status of the cluster does not cover failed clients, so the command runs on such a host.
            status = self._layout.status(result.victim if result.victim in CLIENTS else DESK)
            result.status = " | ".join(complaints(status))
            if self._names(status, cell, result.victim):
                result.named_s = time.monotonic() - failed_at
                return
        result.problems.append("rostra status does not name the failed part")

    def _names(self, status, cell, victim):
        if victim in CLIENTS:
            return status["state"] != "passing"
        if victim in REPLICAS:
            failed = [each for each in failed_replicas(status) if each["name"] not in self._silent_before]
            return any(each["address"] == self._layout.address(victim) for each in failed)
        roles = {cell.role, cell.peer.split()[-1]} if cell.peer else {cell.role}  # a partition has two ends
        texts = [text.lower() for text in complaints(status) if set(re.findall(r"server-\d", text)) == {node_of(victim)}]
        return any(role in text for text in texts for role in roles)

    def _outage(self, result, since, observe_s):
        """Observes the requests for at least ``observe_s``, and returns how long they took to recover."""
        for _ in self._polls(since, RECOVERY_S + 3 * STEADY_S, POLL_S / 4):
            first, last = self._traffic.streak(since)
            if last >= max(first + STEADY_S, since + observe_s):
                break
        if first - since > RECOVERY_S * self._slack:
            errors = {f"{each.request}: {each.error}" for each in self._traffic.errors_since(since)[-5:]}
            result.problems.append(f"requests failed for {first - since:.0f} s or more: {sorted(errors)}")
        return first - since

    def _polls(self, since, limit_s, pause_s=POLL_S):
        yield
        while time.monotonic() - since < limit_s * self._slack:
            time.sleep(pause_s)
            yield


def complaints(status):
    return [each["text"] for each in status["verdicts"] if each["state"] != "passing"]


def failed_replicas(status):
    return [each for each in status["replicas"] or [] if each["state"] != "reporting"]


def peers_of(victim, kind):
    match kind.split():
        case ["own", role]:
            return [f"{role}-{victim[-1]}"]
        case ["other" | "every", role]:
            return [host for host in hosts_with(role) if node_of(host) != node_of(victim)]
        case ["all", "members"]:
            return [host for host in hosts_with("gossip", "client") if host != victim]
    return {"clients": CLIENTS, "replicas": REPLICAS, "clients and replicas": CLIENTS + REPLICAS, "balancer": ["balancer"]}[kind]


def connects(origin, target):
    """Whether the first host opens connections to the second."""
    if origin in SERVERS and node_of(origin) == node_of(target):
        return True
    targets = {
        "gossip": ("gossip", "client"),
        "consensus": ("consensus",),
        "catalog": ("consensus",),
        "client": ("gossip", "client", "consensus", "catalog"),
        "balancer": ("gateway",),
        **dict.fromkeys(REPLICA_ROLES, ("consensus", "catalog")),
    }
    return role_of(target) in targets[role_of(origin)]
