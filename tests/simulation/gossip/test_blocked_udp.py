"""Blocked UDP is found at the member that has it, and slowness or loss is never taken for it."""

import pytest

from rostra.gossip.swim.udp_evidence import OnlyTcp
from rostra.gossip.wire.address import Address

from .simulator import Simulation


class Firewalled(Simulation):
    """Drops the datagrams to ``deaf`` and from ``mute``. Streams pass."""

    deaf = mute = ""

    def _send(self, sender: str, address: Address, data: bytes) -> None:
        if sender != self.mute and self._by_address.get(address) != self.deaf:
            super()._send(sender, address, data)

    def blocked(self) -> set[str]:
        return {name for name, process in self.processes.items() if process.core.is_udp_blocked}

    def ever_blocked(self, seconds: int) -> set[str]:
        found: set[str] = set()
        for _ in range(seconds):
            self.run(1)
            found |= self.blocked()
        return found

    def named_by(self, name: str) -> list[str]:
        return [event.node.name for _, event in self.processes[name].events if isinstance(event, OnlyTcp)]


@pytest.mark.parametrize(("members", "fault"), [(2, "deaf"), (3, "deaf"), (8, "deaf"), (3, "mute"), (8, "mute")])
def test_only_the_blocked_member_has_the_trouble_and_the_others_name_it_once(members: int, fault: str) -> None:
    simulation = Firewalled(members)
    simulation.start_pool(members)
    setattr(simulation, fault, "m1")
    assert simulation.ever_blocked(60) == simulation.blocked() == {"m1"}
    assert simulation.named_by("m0") == ["m1"]
    setattr(simulation, fault, "")
    simulation.run_until(lambda: not simulation.blocked(), 5)


def test_a_member_whose_outgoing_connections_are_blocked_too_has_the_trouble() -> None:
    class OnlyIncoming(Firewalled):
        def _open_stream(self, dialler, stream) -> None:
            if dialler.core.config.name != self.mute:
                super()._open_stream(dialler, stream)

    simulation = OnlyIncoming(1)
    simulation.start_pool(5)
    simulation.mute = "m1"
    assert simulation.ever_blocked(30) == {"m1"}
    simulation.mute = ""
    simulation.run_until(lambda: not simulation.blocked(), 20)


def test_the_trouble_ends_when_no_other_member_is_left() -> None:
    simulation = Firewalled(1)
    simulation.start_pool(2)
    simulation.deaf = "m1"
    simulation.run_until(lambda: bool(simulation.blocked()), 20)
    simulation.crash("m0")
    simulation.run_until(lambda: not simulation.blocked(), 60)


@pytest.mark.parametrize("members", [2, 5])
def test_slow_networks_and_members_that_stall_or_die_are_not_blocked(members: int) -> None:
    simulation = Firewalled(members)
    names = simulation.start_pool(members)
    simulation.network.latency_s = (0.001, 0.7)
    for _ in range(20):
        simulation.rng.choice((simulation.pause, simulation.block))(simulation.rng.choice(names), simulation.rng.uniform(0.3, 3))
        assert not simulation.ever_blocked(3)
    simulation.crash("m1")
    assert not simulation.ever_blocked(60)
    assert not any(simulation.named_by(name) for name in simulation.processes)
