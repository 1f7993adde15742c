"""The judge of labels gets the same results from a real engine as from its stand-in. Pods and macvlan networks exist only here."""

import contextlib
import ctypes
from collections.abc import Generator, Sequence
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ...process.harness.program import this_rostra
from ..stack import label_cases as forms
from ..stack.isolation import BINARIES, own_directory
from ..stack.label_cases import OVERLAY, Box, written
from ..stack.label_engine import Listeners, StandIn
from ..stack.label_judge import Judge
from .podman import LIMIT_S, Machine, machines, with_podman

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

CASES = (
    written((forms.plain,), (forms.with_password,)),
    written((forms.two_services, forms.with_tcp, forms.with_udp), (forms.behind_vpn, forms.with_chain), replicas=1),
    written((forms.health_check, forms.with_middleware_of_another), (forms.in_overlay,), replicas=1),
)


@contextlib.contextmanager
def in_network(namespace: Path) -> Generator[None]:
    """Moves this thread into a network namespace of the test."""
    enter = ctypes.CDLL(None).setns
    with Path("/proc/thread-self/ns/net").open() as before, namespace.open() as other:
        assert enter(other.fileno(), 0) == 0
        try:
            yield
        finally:
            assert enter(before.fileno(), 0) == 0


class RealEngine:
    """The containers only sleep. The test listens in their networks."""

    is_followed = True

    def __init__(self, machine: Machine) -> None:
        self.listeners = Listeners()
        self.socket = machine.socket
        self.socket.chmod(0o666)
        self.machines = [(machine.address, machine.socket)]
        self.process = Path("/proc", machine.inside()[1].removeprefix("--target="))
        self.image = machine.busybox()
        self._machine = machine
        machine.podman("network", "create", "--disable-dns", "narrow")
        machine.podman("network", "create", "--driver=macvlan", "--opt=parent=eth0", "--subnet=10.78.0.0/24", OVERLAY)
        machine.run("sh", "-c", "ip link add side link eth0 up type macvlan mode bridge && ip address add 10.78.0.1/24 dev side")

    def start(self, boxes: Sequence[Box]) -> None:
        for box in boxes:
            ports = {} if box.holder else box.ports
            flags = [f"--label={key}={value}" for key, value in box.labels.items()]
            flags += [f"--publish={host}::{port}" if host else f"--expose={port}" for port, host in ports.items()]
            network = f"container:{box.holder}" if box.holder else box.network
            self._machine.podman("run", "-d", f"--name={box.name}", f"--network={network}", *flags, self.image, "sleep", "1000")
            pid = self._machine.podman("inspect", "--format={{.State.Pid}}", box.name)
            with in_network(self.process / f"root/proc/{pid}/ns/net"):
                for port in ports:
                    self.listeners.add(f"{box.name}:{port}", "0.0.0.0", port)

    def clear(self) -> None:
        self.listeners.call(self.listeners.clear())
        for container in reversed(self._machine.podman("ps", "--quiet").split()):
            self._machine.podman("rm", "--force", "--time=0", container)


@with_podman
def test_podman_gives_the_results_of_the_stand_in(require) -> None:
    require(str(BINARIES / "traefik"))
    first, second = Judge("stand-in"), Judge("real")
    with first.running(StandIn(own_directory()), this_rostra()):
        expected = [first.judge(case) for case in CASES]
    with machines(1) as (one,):
        engine = RealEngine(one)
        with in_network(engine.process / "ns/net"), second.running(engine, this_rostra()):
            for case, (results, _) in zip(CASES, expected, strict=True):
                found, _ = second.judge(case)
                assert [found[each] for each in case.served] == [results[each] for each in case.served]

            one.podman("commit", "--change=EXPOSE 80", one.podman("create", engine.image, "true"), "localhost/front")
            one.podman("pod", "create", "--name=pod", f"--infra-image={engine.image}", "--infra-command=sleep 1000", "-p80", "-p81")
            one.podman("run", "-d", "--pod=pod", "-lSERVICE_NAME=front", "localhost/front", "sleep", "1000")
            eventually(lambda: "front-80" in second.api.get("/v1/catalog/services").json(), LIMIT_S, "the pod's container is registered")
            assert [each["Service"] for each in second.api.get("/v1/agent/services").json().values() if "front" in each["Service"]] == [
                "front-80"
            ]
