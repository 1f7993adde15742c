"""Runs real resolvers on port 53 before an agent on port 8600, with their default limits and the configuration of the guide.

They run only in the test's own namespaces. Their root server is one that the test starts, and it refuses every query.
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import dns.message
import dns.query
import pytest

from tests.support.waiting import eventually

from ...process.harness.program import Program
from ...process.harness.running import Running
from ..stack.isolation import ROOT, in_namespaces, own_directory

GUIDE: Final = ROOT / "docs/guides/use/dns-forwarding.md"
COREDNS: Final = Path(os.environ.get("ROSTRA_RESOLVERS") or "/opt/rostra-resolvers", "coredns/coredns")
ROOT_SERVER: Final = "127.0.1.1"
_PROGRAMS: Final = ("consul", "named", "unbound", "dnsmasq", "systemd-resolved", "musl-gcc", "haproxy", "nginx", str(COREDNS))
_OWN_MACHINE: Final = """
set -eu
for folder in /run /etc/systemd; do mount -t tmpfs tmpfs $folder; done
mkdir -p /etc/systemd/resolved.conf.d /run/systemd/resolve
(cat /etc/passwd; echo systemd-resolve:x:193:193::/:/bin/false) > /run/passwd && mount --bind /run/passwd /etc/passwd
(cat /etc/group; echo systemd-resolve:x:193:) > /run/group && mount --bind /run/group /etc/group
chown 193:193 /run/systemd/resolve
echo nameserver 127.0.0.1 > /run/resolv.conf && mount --bind /run/resolv.conf /etc/resolv.conf
# systemd-resolved sends nothing without an interface that is up. Both ends of this one are here.
ip link add uplink type veth peer name far && ip addr add 192.0.2.9/24 dev uplink && ip link set uplink up && ip link set far up
for number in 1 2 3 4 5; do ip addr add 127.0.53.$number/8 dev lo && ip addr add 2001:db8:53::$number/128 dev lo nodad; done
"""

type Command = Callable[[Path, str, str], list[str]]
"""Writes a resolver's configuration and returns its command line. Takes its directory, its address, and the agent's address."""


def with_resolvers[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    return in_namespaces(test, _require_programs)


def _require_programs() -> None:
    if missing := [name for name in _PROGRAMS if not shutil.which(name)]:
        report = pytest.fail if os.environ.get("REQUIRE_REAL_PEERS") else pytest.skip
        report(f"needs {', '.join(missing)}: tests/support/install-peers, .ci/install packages and tests/interop/resolvers/install")


def prepare_machine() -> Path:
    """Hides the machine's resolver configuration, and adds the resolvers' addresses. Returns the test's directory."""
    directory = own_directory()
    subprocess.run(["sh", "-c", _OWN_MACHINE], check=True)
    return directory


def _documented(title: str, agent: str) -> str:
    """Returns the first code block under a title of the guide, for an agent at this address."""
    text = GUIDE.read_text().partition(f"\n## {title}\n")[2].split("```")[1].partition("\n")[2]
    return text.replace("127.0.0.1:8600", _with_port(agent)).replace("127.0.0.1", agent)


def _with_port(host: str) -> str:
    return f"[{host}]:8600" if ":" in host else f"{host}:8600"


def _root_hints(directory: Path) -> Path:
    file = directory / "root.hints"
    file.write_text(f". 3600000 NS root.test.\nroot.test. 3600000 A {ROOT_SERVER}\n")
    return file


def _bind(directory: Path, address: str, agent: str) -> list[str]:
    four, six = ("none", address) if ":" in address else (address, "none")
    options = f'directory "{directory}"; pid-file none; session-keyfile none; listen-on {{ {four}; }}; listen-on-v6 {{ {six}; }};'
    text = _documented("BIND", agent).replace("options {", f"options {{ {options} dnssec-validation auto;")
    (directory / "named.conf").write_text(f'{text}controls {{ }};\nzone "." {{ type hint; file "{_root_hints(directory)}"; }};\n')
    return ["named", "-g", "-n", "1", "-c", f"{directory}/named.conf"]


def _unbound(directory: Path, address: str, agent: str) -> list[str]:
    """Validates, as Debian's does. The trust anchor is made up."""
    (directory / "unbound.conf").write_text(f"""
server:
  interface: {address}
  access-control: {address} allow
  username: ""
  chroot: ""
  directory: "{directory}"
  use-syslog: no
  root-hints: "{_root_hints(directory)}"
  trust-anchor: ". DS 1 8 2 {"0" * 64}"
{_documented("unbound", agent)}
""")
    return ["unbound", "-d", "-p", "-c", f"{directory}/unbound.conf"]


def _dnsmasq(directory: Path, address: str, agent: str) -> list[str]:
    (directory / "dnsmasq.conf").write_text(_documented("dnsmasq", agent) if agent else "")
    options = ["--keep-in-foreground", "--no-resolv", "--no-hosts", "--pid-file=", "--user=", "--group=", "--log-facility=-"]
    return ["dnsmasq", *options, f"--conf-file={directory}/dnsmasq.conf", f"--listen-address={address}", "--bind-interfaces"]


def _coredns(directory: Path, address: str, agent: str) -> list[str]:
    """Adds the reverse zones, which belong to Kubernetes in the guide."""
    text = _documented("CoreDNS on Kubernetes", agent).partition("<<END\n")[2].partition("END\n")[0]
    text = text.replace("consul:53", "consul:53 10.in-addr.arpa:53 d.f.ip6.arpa:53")
    (directory / "Corefile").write_text(text.replace("$address", f"{_with_port(agent)}\n    bind {address}"))
    return [str(COREDNS), "-conf", f"{directory}/Corefile"]


def _resolved(directory: Path, address: str, agent: str) -> list[str]:
    Path("/etc/systemd/resolved.conf").write_text(f"[Resolve]\nDNSStubListenerExtra={address}\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\n")
    Path("/etc/systemd/resolved.conf.d/consul.conf").write_text(_documented("systemd-resolved (246 or later)", agent))
    return ["systemd-resolved"]


COMMANDS: Final[dict[str, Command]] = {
    "BIND": _bind,
    "Unbound": _unbound,
    "dnsmasq": _dnsmasq,
    "CoreDNS": _coredns,
    "systemd-resolved": _resolved,
}


@contextmanager
def running_resolvers(directory: Path, agent: str) -> Generator[dict[str, str]]:
    """Runs all resolvers before the agent at the address ``agent``, over its IP version. Yields their addresses by name."""
    with ExitStack() as stack:
        stack.enter_context(_running(_dnsmasq, directory / "root", ROOT_SERVER, ""))
        addresses = {name: f"2001:db8:53::{number}" if ":" in agent else f"127.0.53.{number}" for number, name in enumerate(COMMANDS, 1)}
        for name, address in addresses.items():
            stack.enter_context(_running(COMMANDS[name], directory / name, address, agent))
        yield addresses


@contextmanager
def _running(command: Command, directory: Path, address: str, agent: str) -> Generator[None]:
    directory.mkdir(parents=True)
    program, *arguments = command(directory, address, agent)
    process = Running(Program([program]), directory, arguments)
    try:
        eventually(partial(_responds, address, has_agent=bool(agent)), 30, f"{program} responds")
        yield
    except BaseException as error:
        error.add_note(f"{program}: {process.output[-2000:]}")
        raise
    finally:
        process.kill()


def _responds(address: str, *, has_agent: bool) -> bool:
    response = dns.query.udp(dns.message.make_query("consul.service.consul", "A"), address, timeout=1)
    return bool(response.answer) or not has_agent
