"""Hosts of our own on one machine: network namespaces on a bridge, whose links can be cut in one direction or both.

Each host has two addresses. ``address`` is on the network that agents talk over and that faults are made on; ``client_address`` is on
another, never harmed, by which tests ask every agent at any time. A link is cut by an entry in the neighbour table that leads to
nobody: what is sent that way is lost in silence, as on a broken wire, and connections that stand get no error. What a host sends is
delayed by netem; where the kernel has none, by a link too narrow for it (a token bucket, whose queue delays, and drops what is too much).
"""

import contextlib
import itertools
import os
import random
import re
import secrets
import shutil
import socket
import subprocess
from collections import Counter
from collections.abc import Collection, Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from .program import Program, prepared_rostra

NOBODY: Final = "02:00:00:00:00:fe"
COMMAND_LIMIT_S: Final = 60.0
UNSEEN: Final = ("addrgenmode", "none")
"""No address of its own for an interface on this machine: with each that comes or goes, browsers give up requests of other tests."""
NETWORKS: Final = 100
DELAYED: Final = ("netem", "delay", "80ms", "60ms")
LOSSY: Final = ("netem", "loss", "15%")
NARROW: Final = ("tbf", "rate", "400kbit", "burst", "16kb", "latency", "300ms")
"""Milliseconds of waiting for a server under the load of these tests, some hundred when it has more to say."""


@dataclass(eq=False, slots=True)
class Host:
    """A namespace of its own, with loopback and two interfaces. ``Lan.move`` changes ``address``."""

    name: str
    namespace: str
    address: str
    client_address: str

    def program(self, other: Program | None = None) -> Program:
        """This rostra, or another program, on this host."""
        ours = other or prepared_rostra()
        return replace(ours, command=["ip", "netns", "exec", self.namespace, *ours.command], namespace=self.namespace)

    def received_bytes(self) -> Counter[str]:
        """What has arrived on the open TCP connections, by the address of the other end."""
        found: Counter[str] = Counter()
        for address, count in re.findall(
            r"([\d.]+)\]?:\d+\s+[^:]* wscale.* bytes_received:(\d+)", _run("ss", "-N", self.namespace, "-tinH")
        ):
            found[address] += int(count)
        return found


def reason_against() -> str:
    """Why there can be no such hosts here; nothing if there can."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    for program in ("ip", "tc", "ss"):
        if shutil.which(program) is None:
            return f"needs {program} (iproute2) on PATH"
    name = f"rostra-{os.getpid()}-try"
    try:
        _ip("netns", "add", name)
        _ip("netns", "del", name)
    except (OSError, subprocess.SubprocessError) as error:
        return f"no network namespaces: {error}"
    return ""


class Lan:
    """All hosts of one test, on networks that no other test of this machine has meanwhile."""

    def __init__(self, names: Sequence[str]) -> None:
        # Never a name given before: a namespace, and its end of a link, live on until the last process in it is gone.
        self._tag = f"r{secrets.token_hex(3)}"
        self._claim, number = _claim_network()
        self._networks = f"10.{100 + number}.1", f"10.{100 + number}.2"
        self._bridges = f"{self._tag}a", f"{self._tag}b"
        self.own_address = f"{self._networks[1]}.254"
        """The address at which the hosts reach the test, on the network that is never harmed."""
        self._cut: set[tuple[str, str]] = set()
        self._shaped: set[str] = set()
        self._has_netem = False
        self._unused = itertools.cycle(range(100, 250))
        self.hosts = {
            name: Host(name, f"{self._tag}-{name}", *(f"{network}.{host_number}" for network in self._networks))
            for host_number, name in enumerate(names, 1)
        }

    @contextlib.contextmanager
    def running(self) -> Generator[Lan]:
        """Everything is made on entering, and taken away on leaving."""
        try:
            self._make()
            yield self
        finally:
            for host in self.hosts.values():
                for which in range(len(self._bridges)):
                    _try("link", "del", self._outside(host, which))
                _try("netns", "del", host.namespace)
            for bridge in self._bridges:
                _try("link", "del", bridge)
            self._claim.close()

    @property
    def has_netem(self) -> bool:
        """Whether the kernel can delay and lose packets; known once it runs."""
        return self._has_netem

    @property
    def is_whole(self) -> bool:
        return not self._cut

    def new_address(self) -> str:
        """An address that no host has."""
        taken = {host.address for host in self.hosts.values()}
        return next(address for host_number in self._unused if (address := f"{self._networks[0]}.{host_number}") not in taken)

    def move(self, addresses: Mapping[str, str]) -> None:
        """Gives these hosts other addresses, which may be each other's. Links that are cut stay so."""
        for name, address in addresses.items():
            host = self.hosts[name]
            _batch(host.namespace, [f"address del {host.address}/24 dev eth0", f"address add {address}/24 dev eth0"])
            host.address = address
        self._introduce()

    def cut(self, sender: str, receiver: str) -> None:
        """From now on nothing that ``sender`` sends reaches ``receiver``."""
        if (sender, receiver) not in self._cut:
            self._cut.add((sender, receiver))
            _batch(self.hosts[sender].namespace, [self._entry(sender, receiver)])

    def repair(self, sender: str, receiver: str) -> None:
        if (sender, receiver) in self._cut:
            self._cut.discard((sender, receiver))
            _batch(self.hosts[sender].namespace, [self._entry(sender, receiver)])

    def silence(self, senders: Collection[str], receivers: Collection[str]) -> None:
        """None of the receivers hears any of the senders."""
        for sender in senders:
            self._cut.update((sender, receiver) for receiver in receivers)
            _batch(self.hosts[sender].namespace, [self._entry(sender, receiver) for receiver in receivers])

    def partition(self, one: Collection[str], other: Collection[str]) -> None:
        """No host of one side hears any of the other."""
        self.silence(one, other)
        self.silence(other, one)

    @contextlib.contextmanager
    def unplugged(self, name: str) -> Generator[None]:
        """Partitions one host from all others. Unlike ``partition``, it takes one command, so it stays short on a busy machine."""
        link = self._outside(self.hosts[name], 0)
        _ip("link", "set", link, "nomaster")
        yield
        _ip("link", "set", link, "master", self._bridges[0])

    def delay(self, sender: str) -> None:
        """What it sends arrives late, and not in order where netem does it."""
        self._shape(sender, DELAYED if self._has_netem else NARROW)

    def lose(self, sender: str) -> None:
        """Some packets of what it sends are lost. Needs netem."""
        self._shape(sender, LOSSY)

    def repair_all(self) -> None:
        cut, self._cut = sorted(self._cut), set()
        for sender, links in itertools.groupby(cut, lambda link: link[0]):
            _batch(self.hosts[sender].namespace, [self._entry(*link) for link in links])
        for sender in sorted(self._shaped):
            _tc(self.hosts[sender].namespace, "del")
        self._shaped.clear()

    def _shape(self, sender: str, how: Sequence[str]) -> None:
        _tc(self.hosts[sender].namespace, "replace", *how)
        self._shaped.add(sender)

    def _make(self) -> None:
        for bridge in self._bridges:
            _ip("link", "add", bridge, "type", "bridge")
            _ip("link", "set", bridge, *UNSEEN)
            _ip("link", "set", bridge, "up")
        _ip("address", "add", f"{self.own_address}/24", "dev", self._bridges[1])
        for host in self.hosts.values():
            _ip("netns", "add", host.namespace)
            _ip("-n", host.namespace, "link", "set", "lo", "up")
            for which, address in enumerate((host.address, host.client_address)):
                self._plug(host, which, address)
        self._introduce()
        some = next(iter(self.hosts.values())).namespace
        with contextlib.suppress(OSError):
            _tc(some, "replace", *DELAYED)
            self._has_netem = True
            _tc(some, "del")

    def _introduce(self) -> None:
        """Each host knows the others permanently, so that cutting a link is only a change of the entry."""
        for sender, host in self.hosts.items():
            entries = [self._entry(sender, receiver) for receiver in self.hosts if receiver != sender]
            _batch(host.namespace, ["neigh flush dev eth0 nud all", *entries])

    def _plug(self, host: Host, which: int, address: str) -> None:
        host_number = self._host_number(host.name)
        outside = self._outside(host, which)
        inside = f"eth{which}"
        peer = ("peer", "name", inside, "address", _mac(which, host_number), "netns", host.namespace)
        _ip("link", "add", outside, "type", "veth", *peer)
        _ip("link", "set", outside, "master", self._bridges[which], *UNSEEN, "up")
        _ip("-n", host.namespace, "address", "add", f"{address}/24", "dev", inside)
        _ip("-n", host.namespace, "link", "set", inside, "up")

    def _outside(self, host: Host, which: int) -> str:
        """The name of this machine's end of the host's link."""
        return f"{self._bridges[which]}{self._host_number(host.name)}"

    def _entry(self, sender: str, receiver: str) -> str:
        mac = NOBODY if (sender, receiver) in self._cut else _mac(0, self._host_number(receiver))
        return f"neigh replace {self.hosts[receiver].address} lladdr {mac} dev eth0 nud permanent"

    def _host_number(self, name: str) -> int:
        return list(self.hosts).index(name) + 1


def _claim_network() -> tuple[socket.socket, int]:
    """A number that is nobody else's as long as the socket is open: a name of an abstract socket is given once. Nor is it one of the
    machine's own, or of a run that was ended before it had taken its networks away."""
    known = Path("/proc/net/fib_trie").read_text()
    for number in random.sample(range(NETWORKS), NETWORKS):
        if any(f" 10.{100 + number}.{which}." in known for which in (0, 1, 2)):
            continue
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0rostra-lan-{number}")
        except OSError:
            claim.close()
        else:
            return claim, number
    raise OSError("every network is taken")


def _mac(which: int, host_number: int) -> str:
    return f"02:00:00:00:{which:02x}:{host_number:02x}"


def _tc(namespace: str, what: str, *how: str) -> None:
    _run("tc", "-n", namespace, "qdisc", what, "dev", "eth0", "root", *how)


def _ip(*arguments: str) -> None:
    _run("ip", *arguments)


def _batch(namespace: str, commands: Sequence[str]) -> None:
    _run("ip", "-n", namespace, "-batch", "-", lines=commands)


def _run(*command: str, lines: Sequence[str] = ()) -> str:
    text = "".join(f"{line}\n" for line in lines)
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=COMMAND_LIMIT_S, check=False)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout


def _try(*arguments: str) -> None:
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        _ip(*arguments)
