"""One pool of real Serf agents, real Consul clients and rostra agents, with IPv4 and IPv6 addresses, while members come, fail and leave.

Each agent has a host of its own and the settings that it has by default, so that it binds every address of the host. ``ROSTRA_POOL_S``
says how long members go on to come and go; without it there is one round.
"""

import json
import os
import random
import re
import signal
import subprocess
from collections import Counter
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.support.waiting import Stopwatch, eventually

from ...process.harness.fork_server import enter
from ...process.harness.lan import Host, Lan, reason_against
from ...process.harness.program import Program
from ...process.harness.running import Running
from .peers import STATUSES

DURATION_S = float(os.environ.get("ROSTRA_POOL_S", "0"))
SEED = 1

pytestmark = pytest.mark.timeout(DURATION_S + 300)

COMMANDS = {"serf": ["agent"], "consul": ["agent", "-data-dir=data"], "rostra": ["agent", "-data-dir=data"]}
ACCUSATION = re.compile(r"EventMemberFailed: (\S+)|member failed: pool=lan member=(\S+)")


class Member:
    """An agent on a host of its own. Those with an even number advertise an IPv6 address."""

    def __init__(self, kind: str, number: int, host: Host, ipv6: str, directory: Path) -> None:
        self.name = host.name
        self.kind = kind
        self.port = 7946 if kind == "serf" else 8301
        self.address = f"[{ipv6}]" if number % 2 == 0 else host.address
        self._host = host
        self._directory = directory
        self._runs: list[Running] = []

    @property
    def process(self) -> Running:
        return self._runs[-1]

    def start(self, join: Member | None) -> None:
        flags = [f"-node={self.name}"]
        if self.address.startswith("["):
            flags.append(f"-advertise={self.address if self.kind == 'serf' else self.address.strip('[]')}")
            flags += ["-bind=::"] if self.kind == "rostra" else []
        if join is not None:
            flags.append(f"-retry-join={join.address}:{join.port}")
        real = Program(["ip", "netns", "exec", self._host.namespace, self.kind])
        program = self._host.program() if self.kind == "rostra" else real
        self._runs.append(Running(program, self._directory, [*COMMANDS[self.kind], *flags]))

    def stop(self) -> None:
        for run in self._runs:
            run.kill()

    def statuses(self) -> dict[str, str]:
        """What this agent says of every member."""
        if self.kind == "serf":
            return {member["name"]: member["status"] for member in json.loads(self._ask("serf", "members", "-format=json"))["members"]}
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(self._statuses_by_http).result()

    def statuses_by_consul(self) -> dict[str, str]:
        """The same, as Consul's command prints it."""
        return {line.split()[0]: line.split()[2] for line in self._ask("consul", "members").splitlines()[1:]}

    def accused(self) -> Counter[str]:
        """How often it declared whom failed."""
        return Counter(found[1] or found[2] for run in self._runs for found in ACCUSATION.finditer(run.output))

    def _statuses_by_http(self) -> dict[str, str]:
        """In a thread of its own, which stays on the member's host."""
        enter(Path("/run/netns", self._host.namespace))
        with closing(HTTPConnection("127.0.0.1", 8500, timeout=20)) as connection:
            connection.request("GET", "/v1/agent/members")
            return {member["Name"]: STATUSES[member["Status"]] for member in json.load(connection.getresponse())}

    def _ask(self, *command: str) -> str:
        asked = ["ip", "netns", "exec", self._host.namespace, *command]
        return subprocess.run(asked, capture_output=True, text=True, timeout=20, check=False).stdout


class Crowd:
    """All members, and what has become of them."""

    def __init__(self, members: Sequence[Member]) -> None:
        self.members = members
        self.expected: dict[str, str] = {}
        self.ended: Counter[str] = Counter()
        self.counts: Counter[str] = Counter()

    @property
    def running(self) -> list[Member]:
        return [member for member in self.members if self.expected.get(member.name) == "alive"]

    def start(self, members: Sequence[Member], rng: random.Random) -> None:
        """All join somebody who answers already: real agents try again only after 30 s."""
        others = self.running
        for member in members:
            member.start(rng.choice(others) if others else None)
            self.expected[member.name] = "alive"
            self.counts["joins"] += 1

    def fail(self, member: Member) -> None:
        member.process.kill()
        self._end(member, "failed")

    def leave(self, member: Member) -> None:
        member.process.send(signal.SIGINT)
        member.process.wait(30)
        self._end(member, "left")

    def wait_until_all_agree(self) -> None:
        """Every running agent sees every member as it is."""
        for member in self.running:
            eventually(partial(self._is_seen_by, member), 60, f"{member.name} sees {self.expected}")

    def wrongly_accused(self) -> dict[str, Counter[str]]:
        """Who declared whom failed more often than he ended, by accuser."""
        wrong = {member.name: member.accused() - self.ended for member in self.members}
        for member in self.members:
            if member.kind != "rostra":  # when one comes back, real agents may believe an old goodbye: docs/design/gossip.md
                wrong[member.name] = Counter({name: count for name, count in wrong[member.name].items() if name not in self.ended})
        return {name: accused for name, accused in wrong.items() if accused}

    def _end(self, member: Member, status: str) -> None:
        self.expected[member.name] = status
        self.ended[member.name] += 1
        self.counts[status] += 1

    def _is_seen_by(self, member: Member) -> bool:
        assert member.process.is_running
        seen = member.statuses()
        if member.kind != "rostra":  # a real Serf can take a member that left and came back for leaving, permanently
            seen = {name: "alive" if status == "leaving" else status for name, status in seen.items()}
        assert seen == self.expected
        return True


def test_agents_of_every_kind_agree_while_members_come_fail_and_leave(require: Callable[..., None], tmp_path: Path) -> None:
    require("consul", "serf")  # not marked interop: where hosts of their own need a root that is not here, it may be skipped
    if reason := reason_against():
        pytest.skip(reason)
    rng, watch = random.Random(SEED), Stopwatch()
    names = [f"{kind}{number}" for number in (1, 2, 3) for kind in COMMANDS]
    with Lan(names).running() as lan:
        crowd = Crowd([_settle(lan, position, name, tmp_path) for position, name in enumerate(names, 1)])
        try:
            crowd.start(crowd.members[:1], rng)
            crowd.wait_until_all_agree()
            crowd.start(crowd.members[1:], rng)
            crowd.wait_until_all_agree()
            while not crowd.ended or watch.elapsed_s < DURATION_S:
                chosen = rng.sample(crowd.members[3:], 4)  # one of each kind stays all the time
                for member in chosen[:2]:
                    crowd.fail(member)
                for member in chosen[2:]:
                    crowd.leave(member)
                crowd.wait_until_all_agree()
                crowd.start(chosen, rng)
                crowd.wait_until_all_agree()
            for member in crowd.members:
                if member.kind == "rostra":
                    assert member.statuses_by_consul() == crowd.expected
        finally:
            for member in crowd.members:
                member.stop()
            print(
                f"{len(names)} members, {watch.elapsed_s:.0f} s, {dict(crowd.counts)}, wrongly declared failed: {crowd.wrongly_accused()}"
            )
    assert crowd.wrongly_accused() == {}


def _settle(lan: Lan, position: int, name: str, directory: Path) -> Member:
    """Gives the host what a machine has that real agents expect: one private address, a default route, and IPv6."""
    host, ipv6 = lan.hosts[name], f"fd00::{position}"
    for change in (
        ["address", "flush", "dev", "eth1"],
        ["address", "add", f"{ipv6}/64", "dev", "eth0", "nodad"],
        ["route", "add", "default", "dev", "eth0"],
    ):
        subprocess.run(["ip", "-n", host.namespace, *change], check=True, timeout=60)
    return Member(name[:-1], int(name[-1]), host, ipv6, directory / name)
