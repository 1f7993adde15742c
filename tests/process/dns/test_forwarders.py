"""Resolvers that people run in front of an agent: dnsmasq and unbound forward ``consul.`` to it, as docs/guides/use/dns-forwarding.md
says."""

import os
import shutil
import subprocess
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.ports import free_port
from tests.support.waiting import eventually

from ..harness.deployment import HOST, Deployment
from ..harness.names import Resolver
from ..harness.program import Program

pytestmark = pytest.mark.process


PAGE = Path(__file__).parents[3] / "docs" / "guides" / "use" / "dns-forwarding.md"


def documented(title: str, agent: int) -> str:
    """The configuration that the page shows under a title, for an agent on another port."""
    _, _, section = PAGE.read_text().partition(f"\n## {title}\n")
    return section.split("```")[1].partition("\n")[2].replace("8600", str(agent))


def dnsmasq(directory: Path, port: int, agent: int) -> list[str]:
    (directory / "dnsmasq.conf").write_text(documented("dnsmasq", agent))
    return ["dnsmasq", "--keep-in-foreground", f"--conf-file={directory}/dnsmasq.conf", "--no-resolv", "--no-hosts", "--cache-size=1000",
            f"--pid-file={directory}/pid", "--user=", "--group=", f"--port={port}", f"--listen-address={HOST}",
            "--bind-interfaces"]  # fmt: skip


def unbound(directory: Path, port: int, agent: int) -> list[str]:
    (directory / "unbound.conf").write_text(f"""
server:
  interface: {HOST}@{port}
  username: ""
  chroot: ""
  directory: "{directory}"
  pidfile: "{directory}/pid"
  use-syslog: no
  module-config: "iterator"
  num-threads: 1
remote-control:
  control-enable: no
{documented("unbound", agent)}
""")
    return ["unbound", "-d", "-p", "-c", str(directory / "unbound.conf")]


def unbound_512(directory: Path, port: int, agent: int) -> list[str]:
    """Offers 512 bytes and asks for recursion, as HAProxy does."""
    command = unbound(directory, port, agent)
    file = directory / "unbound.conf"
    file.write_text(file.read_text().replace("stub-", "forward-") + "server:\n  edns-buffer-size: 512\n")
    return command


FORWARDERS: dict[str, Callable[[Path, int, int], list[str]]] = {"dnsmasq": dnsmasq, "unbound": unbound, "unbound 512": unbound_512}


@contextmanager
def forwarding(name: str, directory: Path, agent: int) -> Generator[Resolver]:
    port = free_port()
    log = directory / "log"
    with log.open("w") as output, subprocess.Popen(FORWARDERS[name](directory, port, agent), stdout=output, stderr=output) as process:
        try:
            resolver = Resolver(HOST, port)

            def is_up() -> bool:
                if process.poll() is not None:
                    raise RuntimeError(f"{name} ended: {log.read_text()}")
                return bool(resolver.ask("consul", "SOA", recursive=True, within_s=1.0).answer)

            eventually(is_up, 20.0, f"{name} forwards")
            yield resolver
        finally:
            process.terminate()


@pytest.mark.parametrize("name", FORWARDERS)
def test_names_are_found_through_a_resolver(agent: Deployment, tmp_path: Path, require: Callable[..., None], name: str) -> None:
    require(name.split()[0])
    for number in range(30):
        agent.api.register(f"far-{number}", f"127.1.0.{number + 1}", Service={"Service": "far", "Port": 25})
    try:
        with forwarding(name, tmp_path, agent.ports.dns) as resolver:
            eventually(lambda: agent.dns.addresses("far-29.node.consul"), 10.0, "the agent's DNS shows all of it")
            assert resolver.addresses("far-7.node.consul", recursive=True) == ["127.1.0.8"]
            assert resolver.code("nobody.service.consul", recursive=True) == "NXDOMAIN"
            assert resolver.code("far-7.node.consul", "MX", recursive=True) == "NOERROR"
            # What was cut for UDP comes whole: the resolver, or its client, asks again over TCP.
            eventually(
                lambda: sum(len(rrset) for rrset in resolver.ask("far.service.consul", "SRV", recursive=True, tcp=True).answer) == 30,
                10.0,
                "all thirty come",
            )
            assert len(resolver.addresses("far.service.consul", recursive=True, tcp=True)) == 30
            agent.api.deregister("far-7")
            eventually(lambda: resolver.code("far-7.node.consul", recursive=True) == "NXDOMAIN", 10.0, "nothing is kept too long")
            agent.api.register("far-7", "127.1.0.99")
            eventually(lambda: resolver.addresses("far-7.node.consul", recursive=True) == ["127.1.0.99"], 10.0, "nor its absence")
    finally:
        for number in range(30):
            agent.api.deregister(f"far-{number}")


RESOLVED = shutil.which("systemd-resolved", path=os.pathsep.join([os.environ.get("PATH", ""), "/usr/lib/systemd", "/lib/systemd"]))
OWN_MACHINE = ("unshare", "--net", "--uts", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
RESOLVES = """
set -eu
for folder in /run /etc/systemd; do mount -t tmpfs tmpfs $folder; done
mkdir -p /etc/systemd/resolved.conf.d /run/systemd/resolve
cp {folder}/consul.conf /etc/systemd/resolved.conf.d/
printf '[Resolve]\\nDNS=127.0.0.2\\n' > /etc/systemd/resolved.conf
(cat /etc/passwd; echo systemd-resolve:x:193:193::/:/bin/false) > /run/passwd && mount --bind /run/passwd /etc/passwd
(cat /etc/group; echo systemd-resolve:x:193:) > /run/group && mount --bind /run/group /etc/group
chown 193:193 /run/systemd/resolve
ip link set lo up
ip link add uplink type veth peer name far && ip addr add 10.9.9.9/24 dev uplink && ip link set uplink up && ip link set far up
dnsmasq --conf-file=/dev/null --no-resolv --bind-interfaces --listen-address=127.0.0.2 --address=/example.com/192.0.2.1 --local=/consul/
{rostra} agent -dev -node=solo -recursor=127.0.0.2 > {folder}/agent.log 2>&1 &
{resolved} > {folder}/resolved.log 2>&1 &
for attempt in $(seq {attempts}); do
  dig @127.0.0.53 solo.node.consul +short +time=2 +tries=1 | grep -qx 127.0.0.1 && break || sleep 0.5
done
dig @127.0.0.53 example.com +short
dig @127.0.0.53 solo.node.consul +short
dig @127.0.0.53 consul.service.consul SRV +short
dig @127.0.0.53 nobody.service.consul | grep -o 'status: [A-Z]*'
"""


@pytest.mark.skipif(RESOLVED is None or os.geteuid() != 0, reason="needs systemd-resolved, and root")
def test_names_are_found_through_systemd_resolved(program: Program, tmp_path: Path, require: Callable[..., None]) -> None:
    """On a machine of its own: it takes port 53 and the files of the system. That machine already has a global DNS server."""
    require("dig", "dnsmasq", "ip", "unshare")
    (tmp_path / "consul.conf").write_text(documented("systemd-resolved (246 or later)", 8600))
    script = RESOLVES.format(folder=tmp_path, rostra=" ".join(program.command), resolved=RESOLVED, attempts=120)
    environment = {**os.environ, **program.environment_in(tmp_path)}
    done = subprocess.run(
        [*OWN_MACHINE, "sh", "-c", script], env=environment, cwd=tmp_path, capture_output=True, text=True, timeout=280, check=False
    )
    assert done.stdout.split("\n") == ["192.0.2.1", "127.0.0.1", "1 1 8300 solo.node.dc1.consul.", "status: NXDOMAIN", ""], done.stderr
