"""Plays ``LOGS LAYOUT STEP...`` in namespaces of its own, and checks the node after each step."""

import functools
import itertools
import operator
import sys
import time
from pathlib import Path

from tests.support.pressure import extra_s
from tests.support.waiting import NOT_YET, Stopwatch

from ..operations.containers import Engine
from . import losses
from .losses import Harm, Loss
from .node import Node
from .plan import LAYOUTS, Access, Action, Step
from .user import Client, Instances, Lock, Tokens, Violation

PAUSE_S = 0.5
STATUS_EVERY = 8
"""Attempts of a wait, between two runs of ``rostra status``."""
START_S = 8
"""A process that can start without the others serves after this time."""
TIMERS_S = 70
"""Longer than every timer of the reference."""
RECOVERY_S = 120
DETECTION_S = 30
"""Twice the time after which ``rostra status`` must report a problem."""
WORK_S = 10
"""The part of each limit that takes longer on a busy machine."""


class Run:
    """Every wait verifies all responses meanwhile."""

    def __init__(self, engine, layout):
        self._node = node = Node(engine, layout)
        self._first_name = node.name
        self._own = Client("the node", node.address, node.admin_token)
        others = [Client(each.hostname, lambda _, each=each: each.address, node.admin_token) for each in node.others[:1]]
        self._instances = Instances(node, self._own, [self._own, *others])
        self._lock = Lock(self._own, [self._own, *others])
        self._tokens = None if layout.access is Access.OPEN else Tokens(node, self._own)
        self._losses = set()
        """Those that the reference permits since the node was last whole."""
        self._journal = engine.logs / "steps.log"
        self._watch = Stopwatch()

    def note(self, text):
        line = f"{self._watch.elapsed_s:4.0f} s  {time.strftime('%T')}  {text}"
        print(line, flush=True)
        with self._journal.open("a") as journal:
            print(line, file=journal)

    def begin(self):
        if self._tokens:
            self._do(self._tokens.create_configured, "the configured default token is created")
        self._check_whole_node()

    def play(self, step):
        node = self._node
        self.note(step)
        self._permit(losses.caused_by_step(step, node.state, node.checker, was_renamed=node.name != self._first_name))
        node.perform(step)
        if self._tokens and node.state.is_like_new:
            self._tokens.forget_default()
        if step.action is Action.REPLACE_TOKEN:
            self._do(self._tokens.replace_default, "the default token is replaced")
        elif step.action is Action.WAIT:
            self._observe(TIMERS_S)
        if node.state.down:
            self._check_outage(has_waited=step.action is Action.WAIT)
        else:
            self._check_whole_node()

    def describe_status(self):
        done = self._node.status()
        return f"rostra status exits with {done.returncode}:\n{done.stdout}{done.stderr}"

    def _check_whole_node(self):
        """Everything must work again, without any manual step except those of the permitted losses."""
        self._until(lambda: not self._node.out_of_service and self._is_status_passing(), "rostra status passes")
        self._until(self._is_in_catalog, "the agent, gossip and the catalog agree on the node's name and ID")
        if self._tokens:
            if self._node.state.is_like_new:
                self._do(self._tokens.replace_default, "the default token is set again")
            self._until(self._tokens.is_default_in_use, "DNS and the gateway use the default token")
            self._until(self._tokens.revoke_one, "a deleted token is rejected")
        self._replenish(registers_all=Harm.REGISTRATIONS_LOST in self._excused)
        self._do(self._instances.fail_one, "an instance fails")
        self._until(self._instances.are_exact, "the failed instance leaves DNS")
        self._do(self._lock.acquire, "the node holds a lock")
        self._losses.clear()

    def _replenish(self, *, registers_all):
        """A new instance is not in DNS until its first check."""
        self._until(lambda: registers_all or self._instances.are_exact(), "DNS has exactly the healthy instances")
        wait = functools.partial(self._until, also_excused=Harm.HEALTHY_INSTANCE_MISSING)
        wait(lambda: self._instances.replenish(registers_all=registers_all) or True, "instances are registered")
        wait(self._instances.are_exact, "the new instances are in DNS")

    def _check_outage(self, *, has_waited):
        node = self._node
        self._observe(START_S + extra_s(1), unless=lambda: node.out_of_service == node.state.down)
        if node.state.down != {"dns"} or Harm.STATUS_MISSES_DNS not in self._excused:
            self._until(lambda: not self._is_status_passing(), f"rostra status fails, because {sorted(node.state.down)} is down")
        out = node.out_of_service
        delays = list(losses.while_out_of_service(out, node.layout, node.checker, has_waited=has_waited))
        has_api = "gateway" not in out and Loss.LAST_KNOWN_STATE not in delays
        if has_api and self._tokens:
            self._until(self._tokens.revoke_one, "a deleted token is rejected")
        if has_api or not self._instances.needs_api_to_fail:
            self._do(self._instances.fail_one, "an instance fails")
        if not any(Harm.FAILED_INSTANCE_STAYS in each.value.harm for each in delays):
            self._until(self._instances.have_failed_left, "the failed instances leave DNS")

    def _is_status_passing(self):
        return self._node.status().returncode == 0

    def _is_in_catalog(self):
        name, config = self._node.name, self._own.get("agent/self")["Config"]
        assert config["NodeName"] == name, config
        ids = {
            "agent": config["NodeID"],
            "gossip": {each["Name"]: each["Tags"]["id"] for each in self._own.get("agent/members")}.get(name),
            "catalog": {each["Node"]: each["ID"] for each in self._own.get("catalog/nodes")}.get(name),
        }
        assert len(set(ids.values())) == 1, ids
        return True

    def _permit(self, found):
        for loss in set(found) - self._losses:
            self.note(f"    permits {loss.name}")
            self._losses.add(loss)

    @property
    def _excused(self):
        return functools.reduce(operator.or_, (each.value.harm for each in self._losses), Harm.NONE)

    def _verify(self, also_excused=Harm.NONE):
        node = self._node
        for subject in filter(None, (self._instances, self._lock, self._tokens)):
            self._permit(losses.caused_by_outages(node.supervise(), node.layout, node.checker))
            subject.verify(self._excused | also_excused)

    def _observe(self, seconds, unless=lambda: False):
        watch = Stopwatch()
        self._verify()
        while watch.elapsed_s < seconds and not unless():
            time.sleep(PAUSE_S)
            self._verify()

    def _do(self, action, what):
        """Repeats an action until it raises nothing."""
        self._until(lambda: action() or True, what)

    def _until(self, condition, what, also_excused=Harm.NONE):
        """Fails early if ``rostra status`` keeps passing although the condition does not hold."""
        watch, passing = Stopwatch(), Stopwatch()
        for attempt in itertools.count(1):
            self._verify(also_excused)
            try:
                if last := condition():
                    break
            except NOT_YET as error:
                last = f"{type(error).__name__}: {error}"
            if watch.elapsed_s > RECOVERY_S + extra_s(WORK_S):
                raise Violation(f"not within {RECOVERY_S} s: {what}; at last: {last}")
            if attempt % STATUS_EVERY == 0:
                if not self._is_status_passing():
                    passing = Stopwatch()
                elif passing.elapsed_s > DETECTION_S + extra_s(WORK_S):
                    raise Violation(f"rostra status has passed for {DETECTION_S} s, although this does not hold: {what}; at last: {last}")
            time.sleep(PAUSE_S)
        self._verify(also_excused)


def main():
    logs, layout, *steps = sys.argv[1:]
    engine = Engine(Path(logs))
    run = Run(engine, LAYOUTS[layout])
    try:
        run.note(layout)
        run.begin()
        for step in steps:
            run.play(Step.parse(step))
        run.note("passed")
    except Violation as violation:
        run.note(f"FAILED: {violation}\n{run.describe_status()}")
        return 1
    finally:
        for container in engine.containers:
            container.stop()
    return 0
