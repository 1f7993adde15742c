"""Plays a scene: starts a cluster, the holders and their rivals, causes the fault, and watches who believes what."""

import signal
import time
from collections.abc import Callable, Collection, Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from tests.process.faults.machine import hosts_of
from tests.process.harness.defaults import SOON_S
from tests.process.harness.lan import Lan
from tests.process.harness.program import Program
from tests.support.waiting import eventually

from .cluster import Cluster, Node
from .contenders import Contenders
from .contest import Contest
from .scenes import Fault, Kind, Place, Scene

SHORT_FAULT_S: Final = 2.0
"""The length of a stall or a short partition. After 3 s, a node sometimes learns too late that gossip suspects it."""
RECOVERY_S: Final = 5.0
"""The pause after each stall or short partition."""
WATCH_S: Final = 50.0
"""A lock counts as kept after this time. If the fault had ended its renewals, a rival would hold it after 45 s."""
HANDOVER_LIMIT_S: Final = 120.0
POLL_S: Final = 0.5


def play(scene: Scene, agent: Program, rostra: Program, directory: Path, kinds: Collection[Kind] = tuple(Kind)) -> list[Contest]:
    """Returns the contests once each is decided. ``agent`` is rostra or Consul; ``rostra`` runs ``rostra lock``."""
    with staged(scene, agent, rostra, directory, kinds) as stage:
        return stage.watch(stage.is_decided)


@contextmanager
def staged(scene: Scene, agent: Program, rostra: Program, directory: Path, kinds: Collection[Kind]) -> Generator[Stage]:
    """Enters when a lasting fault has begun, or the last short one has ended. All logs are in ``directory`` after leaving."""
    sides = [f"{place}-{side}" for place in scene.places for side in ("holders", "rivals")]
    with ExitStack() as stack:
        lan = stack.enter_context(Lan([*Cluster.host_names(scene), *sides]).running())
        cluster = stack.enter_context(Cluster(scene, agent, lan, directory).running())
        stage = Stage(scene, kinds, lan, cluster)
        stage.start_contenders(stack, rostra, directory)
        stage.cause_fault()
        yield stage


class Stage:
    """The rivals use a follower that stays in the majority."""

    def __init__(self, scene: Scene, kinds: Collection[Kind], lan: Lan, cluster: Cluster) -> None:
        self._scene = scene
        self._kinds = kinds
        self._lan = lan
        self._cluster = cluster
        self._nodes, self._rivals_node = cluster.roles()
        self._holders: dict[Place, Contenders] = {}
        self._rivals: dict[Place, Contenders] = {}
        self._stopped: Node | None = None
        """The only node that may exit."""
        self._fault_at = time.time()
        self._watched_since = self._fault_at

    def start_contenders(self, stack: ExitStack, rostra: Program, directory: Path) -> None:
        """Returns when each holder holds its lock, and each rival waits for it."""
        kinds, hosts, token = self._kinds, self._lan.hosts, self._cluster.token
        for place in self._scene.places:
            holders = Contenders(kinds, place, hosts[f"{place}-holders"], self._nodes[place], token, directory)
            self._holders[place] = stack.enter_context(holders.running(rostra))
        eventually(self._do_holders_hold, SOON_S, "each holder holds its lock")
        for place, holders in self._holders.items():
            rivals = Contenders(kinds, place, hosts[f"{place}-rivals"], self._rivals_node, token, directory)
            self._rivals[place] = stack.enter_context(rivals.running(rostra, holders))
        eventually(self._do_rivals_wait, SOON_S, "each rival has a session")

    def cause_fault(self) -> None:
        """A lasting fault ends with the processes."""
        scene = self._scene
        assert self._cluster.roles() == (self._nodes, self._rivals_node), "the leader has changed before the fault"
        assert all(contest.is_kept for contest in self._contests()), "a lock was lost before the fault"
        self._fault_at = time.time()
        if scene.target:
            self._fail(self._nodes[scene.target])
        elif scene.fault is Fault.ROLLING_RESTART:
            self._restart_servers()
        else:
            self._disturb_in_turn()
        self._watched_since = time.time()

    def watch(self, is_over: Callable[[Contest], bool]) -> list[Contest]:
        """Returns the contests when all are over, or at the time limit."""
        while not all(map(is_over, contests := self._contests())) and self._watched_s < HANDOVER_LIMIT_S:
            time.sleep(POLL_S)
            self._supervise()
        return contests

    def is_decided(self, contest: Contest) -> bool:
        """Whether the lock has changed hands, or has had a holder for long enough."""
        if contest.rival and contest.told_s is not None:
            return True
        awaits_rival = self._scene.costs(contest.place, contest.kind) and not contest.rival
        return self._watched_s >= WATCH_S and contest.holders > 0 and not awaits_rival

    @property
    def _watched_s(self) -> float:
        return time.time() - self._watched_since

    def _contests(self) -> list[Contest]:
        return [
            Contest(place, kind, self._holders[place].terms(kind, self._fault_at), self._rivals[place].terms(kind, self._fault_at))
            for place in self._scene.places
            for kind in self._kinds
        ]

    def _supervise(self) -> None:
        for contenders in (*self._holders.values(), *self._rivals.values()):
            contenders.supervise()
        for node in (*self._nodes.values(), self._rivals_node):
            if node is not self._stopped:
                node.supervise()

    def _do_holders_hold(self) -> bool:
        self._supervise()
        return all(holders.terms(kind, self._fault_at) for holders in self._holders.values() for kind in self._kinds)

    def _do_rivals_wait(self) -> bool:
        self._supervise()
        return len(self._rivals_node.read("/v1/session/list")) >= 2 * len(self._contests())

    def _fail(self, node: Node) -> None:
        only = [self._scene.process] if self._scene.process else []
        match self._scene.fault:
            case Fault.PARTITIONED:
                self._isolate([node.location_of(process).host.name for process in only] or hosts_of([node]))
            case Fault.FROZEN:
                node.send(signal.SIGSTOP, *only)
            case Fault.KILLED:
                node.kill(*only)
            case Fault.STOPPED:
                node.send(signal.SIGTERM, *only)
                self._stopped = node
            case other:
                raise ValueError(f"the fault {other} has no single target")

    def _isolate(self, hosts: Collection[str]) -> None:
        """The applications use the hosts' other network, so they still reach their nodes."""
        self._lan.partition(hosts, set(Cluster.host_names(self._scene)) - set(hosts))

    def _disturb_in_turn(self) -> None:
        for node in (self._nodes[place] for place in self._scene.places):
            faults = map(node.paused, node.commands()) if self._scene.fault is Fault.STALLS else map(self._lan.unplugged, hosts_of([node]))
            for fault in faults:
                with fault:
                    time.sleep(SHORT_FAULT_S)
                time.sleep(RECOVERY_S)

    def _restart_servers(self) -> None:
        for server in self._cluster.servers:
            with server.off(gently=True) as processes:
                for process in processes:
                    process.wait(SOON_S)
            self._cluster.wait_until_healthy()
            time.sleep(RECOVERY_S)
