"""The faults of ``spring_failures.py``, and what is measured during each.

A scene ends when calls and lookups have succeeded for 1.5 s. Times count from the fault. A separate client looks the service up 20 times
a second. Discovery is correct once all further lookups list exactly the instances in service, and take at most 0.25 s.

- Agent restarted: SIGTERM, and a new start as soon as the process has exited. A client agent leaves the cluster, and a replica first
  serves for 5 s more
- Agent killed: SIGKILL, and a new start immediately
- Instance drained: Maintenance mode, and SIGTERM 0.5 s later
- Instance stopped: SIGTERM alone, with Spring's graceful shutdown
- Instance killed: SIGKILL. The rounds spread this moment evenly over the check interval, at the same offsets for both systems
- Leader killed: SIGKILL. The server stays down until the scene ends
"""

import json
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Final

import spring_page as page
from fleet_cluster import START_S
from spring_applications import CHECK_INTERVAL_S, Application
from spring_cluster import Cluster
from spring_traffic import Outcome, Traffic, get

from tests.support.waiting import eventually

WARM_UP_CALLS: Final = 30
BEFORE_S: Final = 0.3
"""How long all requests must succeed before a fault."""
AFTER_S: Final = 1.5 * CHECK_INTERVAL_S
"""How long all requests must succeed until a scene ends."""
DRAIN_S: Final = 0.5
"""The pause between maintenance mode and SIGTERM."""
SLOW_S: Final = 0.25
"""A lookup that takes longer counts as an interruption of discovery."""


@dataclass
class Stage:
    """A cluster with its applications."""

    contender: page.Contender
    cluster: Cluster
    caller: Application
    instances: Sequence[Application]
    token: str
    """The applications' token."""
    in_service: frozenset[int] = frozenset()
    """The ports of the instances that discovery should list."""

    def play_round(self, phase: float) -> Iterator[tuple[page.Trial, Counter[str]]]:
        """Plays each scene once. Yields its trial, and how often each error occurred in its calls and lookups.

        ``phase`` is the share of the check interval between an instance's last check and its death.
        """
        self._start_applications()
        for scene in page.SCENES:
            yield self._play(scene, phase)
        self.cluster.restart_killed_servers()

    def _start_applications(self) -> None:
        """Starts those that do not run, and waits until calls succeed."""
        stopped = [application for application in (self.caller, *self.instances) if not application.process.is_running]
        for application in stopped:
            application.process.start()
        for application in stopped:
            application.wait_until_up()
        self.in_service = frozenset(instance.port for instance in self.instances)
        eventually(lambda: self._look_up() and all(self._call() for _ in range(WARM_UP_CALLS)), START_S, "calls succeed")

    def _play(self, scene: str, phase: float) -> tuple[page.Trial, Counter[str]]:
        calls, lookups = Traffic(self._call), Traffic(self._look_up)

        def wait_for_success(duration_s: float) -> None:
            since = time.monotonic()
            eventually(lambda: all(each.has_succeeded(duration_s, since=since) for each in (calls, lookups)), START_S, f"{scene}: recovery")

        with calls.running(), lookups.running():
            wait_for_success(BEFORE_S)
            fault = self._prepare(scene, phase)
            began = time.monotonic()
            fault()
            wait_for_success(AFTER_S)
        failed = [call for call in calls.outcomes() if call.error and call.ended_at > began]
        wrong = [lookup for lookup in lookups.outcomes() if lookup.error or lookup.ended_at - lookup.sent_at > SLOW_S]
        trial = page.Trial(self.contender, scene, len(failed), _last_s(failed, began), _last_s(wrong, began))
        return trial, Counter(outcome.error for outcome in (*failed, *wrong) if outcome.error)

    def _prepare(self, scene: str, phase: float) -> Callable[[], None]:
        """Waits for the moment of the fault, and returns the function that causes it."""
        drained, stopped, killed, *_ = self.instances
        if scene == page.INSTANCE_DRAINED:
            return partial(self._drain_instance, drained)
        if scene == page.INSTANCE_STOPPED:
            return partial(self._stop_instance, stopped, signal.SIGTERM)
        if scene == page.INSTANCE_KILLED:
            killed.wait_for_check()
            time.sleep(phase * CHECK_INTERVAL_S)
            return partial(self._stop_instance, killed, signal.SIGKILL)
        if scene == page.LEADER_KILLED:
            self.cluster.wait_until_healthy()
            leader = eventually(self.cluster.leader, START_S, "there is a leader")
            return partial(leader.processes[-1].stop, signal.SIGKILL)
        return partial(self._restart_agent, signal.SIGTERM if scene == page.AGENT_RESTARTED else signal.SIGKILL)

    def _drain_instance(self, instance: Application) -> None:
        """Enables maintenance mode first. Spring's ``OUT_OF_SERVICE`` would too, but version 4.3 sends that request without a token."""
        self.in_service -= {instance.port}
        self.cluster.agent.send("PUT", f"/v1/agent/service/maintenance/web-{instance.port}?enable=true")
        time.sleep(DRAIN_S)
        instance.process.stop(signal.SIGTERM)

    def _stop_instance(self, instance: Application, number: signal.Signals) -> None:
        self.in_service -= {instance.port}
        instance.process.stop(number)

    def _restart_agent(self, number: signal.Signals) -> None:
        process = self.cluster.agent.processes[-1]
        process.stop(number)
        process.start()

    def _call(self) -> bytes:
        return get(self.caller.api.address, "/call")

    def _look_up(self) -> list[int]:
        """Returns the ports that the agent lists. Raises ``ValueError`` unless they are those of the instances in service."""
        entries = json.loads(get(self.cluster.agent.api.address, "/v1/health/service/web?passing", self.token))
        listed = sorted(entry["Service"]["Port"] for entry in entries)
        if set(listed) != self.in_service:
            raise ValueError(f"listed: {listed}")
        return listed


def _last_s(outcomes: Sequence[Outcome], began: float) -> float:
    return round(max([began, *(outcome.ended_at for outcome in outcomes)]) - began, 2)
