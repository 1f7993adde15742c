"""HAProxy serves a service whose addresses exceed its default payload size, or the one that the manual advises."""

import subprocess
from contextlib import ExitStack
from functools import partial

import httpx

from tests.support.sizes import sized
from tests.support.waiting import eventually

from ...process.harness.deployment import HOST, dev_agent
from ...process.harness.http import PLAIN
from ...process.harness.program import Program
from ...process.harness.running import Running
from ..stack.isolation import own_directory
from .balancers import with_proxies

INSTANCES = sized(520, full=1000)
NAMES = {8081: "four.service", 8082: "six.service", 8083: "four.query", 8084: "six.query", 8085: "four.service", 8086: "six.service"}
WITH_ADVISED_SIZE = (8085, 8086)
COMMON = """
global
    maxconn 100
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
resolvers agent
    nameserver agent {address}
resolvers advised
    nameserver agent {address}
    accepted_payload_size 8192
frontend instances
    bind :::80 v4v6
    http-request return content-type text/plain lf-string %[dst]
"""
LISTENER = """
listen port-{port}
    bind 127.0.0.1:{port}
    balance roundrobin
    server-template s 40 {name}.consul:80 resolvers {resolvers} init-addr none
"""


def reaches_many_instances(port: int) -> bool:
    with httpx.Client(timeout=30, **PLAIN) as client:
        return len({client.get(f"http://127.0.0.1:{port}").raise_for_status().text for _ in range(20)}) >= 10


@with_proxies
def test_large_services_and_prepared_queries_are_served_over_ipv4_and_ipv6() -> None:
    directory = own_directory()
    subprocess.run(["ip", "route", "add", "local", "fd00::/64", "dev", "lo"], check=True)
    with ExitStack() as stack:
        agent = dev_agent(directory)
        stack.callback(agent.stop)
        agent.start()
        for service, pattern in (("four", "127.2.{}.{}"), ("six", "fd00::2:{}:{}")):
            for number in range(INSTANCES):
                agent.api.register(f"{service}-{number}", pattern.format(*divmod(number, 200)), Service={"Service": service})
            agent.api.ask("POST", "/v1/query", {"Name": service, "Service": {"Service": service}}).raise_for_status()
        file = directory / "haproxy.cfg"
        listeners = "".join(
            LISTENER.format(name=name, port=port, resolvers="advised" if port in WITH_ADVISED_SIZE else "agent")
            for port, name in NAMES.items()
        )
        file.write_text(COMMON.format(address=f"{HOST}:{agent.ports.dns}") + listeners)
        haproxy = Running(Program(["haproxy"]), directory, ["-db", "-f", str(file)])
        stack.callback(haproxy.kill)
        for port, name in NAMES.items():
            eventually(partial(reaches_many_instances, port), 20, f"HAProxy serves {name}")
