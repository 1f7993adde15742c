"""HAProxy and nginx get all instances of a service that has more than a resolver is given."""

from contextlib import ExitStack
from functools import partial
from subprocess import run

import httpx

from tests.support.consul import running_consul
from tests.support.waiting import eventually

from ...process.harness.http import PLAIN
from ...process.harness.program import Program, this_rostra
from ...process.harness.running import Running
from ..stack.isolation import own_directory
from .fleet import Fleet
from .resolvers import with_resolvers

INSTANCES = 130
HAPROXY = """
global
    maxconn 100
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
resolvers udp
    nameserver agent 127.0.0.1:{dns}
    accepted_payload_size 8192
resolvers tcp
    nameserver agent tcp@127.0.0.1:{dns}
    accepted_payload_size 65535
frontend instances
    bind :80
    http-request return content-type text/plain lf-string %[dst]
listen addresses
    bind 127.0.0.1:8081
    server-template s {instances} web.service.consul:80 resolvers udp resolve-prefer ipv4 init-addr none
listen services
    bind 127.0.0.1:8082
    server-template s {instances} _web._tcp.service.consul resolvers tcp resolve-prefer ipv4 init-addr none
"""
NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
    server {{
        listen 127.0.0.1:8083;
        resolver 127.0.0.1:{dns} valid=1h ipv6=off;
        location / {{ set $service web.service.consul; proxy_pass http://$service; }}
    }}
}}
"""


def reaches_all(port: int, reached: set[str]) -> bool:
    with httpx.Client(timeout=30, **PLAIN) as client:
        reached.update(client.get(f"http://127.0.0.1:{port}").raise_for_status().text for _ in range(INSTANCES))
    return len(reached) == INSTANCES


@with_resolvers
def test_haproxy_and_nginx_get_all_instances() -> None:
    """nginx does not use EDNS, so it needs ``udp_answer_limit = 0`` for more than three instances."""
    directory = own_directory()
    run(["ip", "route", "add", "local", "10.20.0.0/16", "dev", "lo"], check=True)
    with ExitStack() as stack:
        agent = stack.enter_context(running_consul("-dev", "-hcl=dns_config { udp_answer_limit = 0 }", program=this_rostra().command))
        Fleet(4, "").register(agent, INSTANCES)
        (directory / "haproxy.cfg").write_text(HAPROXY.format(dns=agent.ports.dns, instances=INSTANCES))
        (directory / "nginx.conf").write_text(NGINX.format(dns=agent.ports.dns))
        stack.callback(Running(Program(["haproxy"]), directory, ["-db", "-f", f"{directory}/haproxy.cfg"]).kill)
        stack.callback(Running(Program(["nginx"]), directory, ["-e", "stderr", "-p", str(directory), "-c", "nginx.conf"]).kill)
        for port in (8081, 8082):
            eventually(lambda port=port: reaches_all(port, set()), 30, f"one round of HAProxy's port {port} reaches all")
        eventually(partial(reaches_all, 8083, set()), 60, "nginx reaches all with one DNS response")
