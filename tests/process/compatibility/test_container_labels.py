"""An agent of the release and a new one read the same containers, and must register the same instances and checks."""

import asyncio
import contextlib
from dataclasses import replace
from tempfile import TemporaryDirectory

import pytest

from tests.support.waiting import eventually
from tests.unit.local.sources.recorded_engine import RecordedEngine

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST, dev_agent
from .facts import assert_eventually_kept, json_nodes

pytestmark = [pytest.mark.ci, pytest.mark.process]

ROUTER = {"traefik.enable": "true", "traefik.http.routers.front.rule": "Host(`shop.example`)"}
COMPOSE = {"com.docker.compose.project": "shop", "com.docker.compose.service": "front"}
HTTP = {"SERVICE_CHECK_HTTP": "/health", "SERVICE_CHECK_INTERVAL": "1s", "SERVICE_CHECK_TIMEOUT": "20s"}
REGISTERED = {
    "plain": {"SERVICE_NAME": "plain"},
    "described": {"SERVICE_NAME": "described", "SERVICE_ID": "mine", "SERVICE_TAGS": r"a, b\,c", "SERVICE_ZONE": "a"},
    "ports": {"SERVICE_80_NAME": "front", "SERVICE_TAGS": "all", "SERVICE_90_TAGS": "admin", "SERVICE_90_ID": "admin"},
    "one-port": {"SERVICE_NAME": "one", "SERVICE_90_IGNORE": "1"},
    "http": {"SERVICE_NAME": "http", "SERVICE_CHECK_HTTP_METHOD": "POST", **HTTP},
    "https": {"SERVICE_NAME": "https", "SERVICE_CHECK_HTTPS": "/", "SERVICE_CHECK_HTTPS_METHOD": "HEAD", "SERVICE_CHECK_INTERVAL": "1h"},
    "tcp": {"SERVICE_NAME": "tcp", "SERVICE_check_tcp": "true", "SERVICE_CHECK_DEREGISTER_AFTER": "1m", "SERVICE_CHECK_INTERVAL": "1s"},
    "grpc": {"SERVICE_NAME": "grpc", "SERVICE_CHECK_GRPC": "1", "SERVICE_CHECK_GRPC_USE_TLS": "1", "SERVICE_CHECK_TLS_SKIP_VERIFY": "1"},
    "ttl": {"SERVICE_NAME": "ttl", "SERVICE_CHECK_TTL": "1h", "SERVICE_CHECK_INITIAL_STATUS": "warning", "SERVICE_CHECK_TCP": "off"},
    "variables": {},
    "router": {"SERVICE_NAME": "router", **ROUTER},
    "shop-front-1": {
        **COMPOSE,
        **ROUTER,
        "traefik.http.routers.front.middlewares": "zip@docker",
        "traefik.http.middlewares.zip.compress": "true",
    },
    "pool": {"traefik.enable": "true", "traefik.http.services.pool.loadbalancer.server.port": "90"},
    "stream": {"traefik.enable": "true", "traefik.tcp.routers.db.rule": "HostSNI(`*`)"},
}
SKIPPED = {
    "unlabelled": {},
    "ignored": {"SERVICE_NAME": "ignored", "SERVICE_IGNORE": "1"},
    "one-off": {"SERVICE_NAME": "once", "com.docker.compose.oneoff": "True"},
    "script": {"SERVICE_NAME": "script", "SERVICE_CHECK_SCRIPT": "true"},
    "misspelt": {"SERVICE_NAME": "misspelt", "SERVICE_CHECK_HTPP": "/"},
}
VARIABLES = ["SERVICE_NAME=variables", "SERVICE_80_TAGS=a", "SERVICE_REGION=north", "SERVICE_PASSWORD=secret"]
FLAGS = ("-containers", '-hcl=containers { meta_variables = ["REGION"] }')


async def respond(reader, writer):
    """Passes only the HTTP check that the labels describe."""
    with contextlib.closing(writer), contextlib.suppress(OSError):
        is_expected = (await reader.read(4096)).startswith(b"POST /health ")
        writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 0\r\n\r\n" % (200 if is_expected else 500))


def engine_with_containers(host_ports):
    engine = RecordedEngine()
    for name, labels in (REGISTERED | SKIPPED).items():
        container = engine.add(name)
        container["Config"] |= {"Labels": labels, "Env": VARIABLES if name == "variables" else []}
        bindings = {f"{inner}/tcp": [{"HostIp": "", "HostPort": str(outer)}] for inner, outer in zip((80, 90), host_ports, strict=True)}
        container["NetworkSettings"]["Ports"] = bindings
    return engine


def facts(agent):
    services = agent.api.get("/v1/agent/services").json()
    checks = agent.api.get("/v1/agent/checks").json()
    found = {("the instances are", *sorted(services)), ("the checks are", *sorted(checks))}
    for name, service in services.items():
        found.add((name, "has only the metadata", *sorted(service["Meta"])))
        found |= {(name, path, "is", value) for path, value in json_nodes(service) if not isinstance(value, dict | list)}
    for name, check in checks.items():
        found |= {(name, field, "is", check[field]) for field in ("Name", "ServiceID", "Type", "Status", "Interval", "Timeout")}
    return found


def has_settled(agent):
    """Whether each container is registered, and the checks that can pass do."""
    checks = agent.api.get("/v1/agent/checks").json().values()
    statuses = {check["Status"] for check in checks if check["ServiceName"].startswith(("http-", "tcp-"))}
    return statuses == {"passing"} and sum(check["Name"] == "container" for check in checks) >= len(REGISTERED)


def compare(released_program, directory, socket):
    old, new = (dev_agent(directory / name, *FLAGS) for name in ("old", "new"))
    old.program = released_program
    with contextlib.ExitStack() as stack:
        for agent in (old, new):
            agent.program = replace(agent.program, environment={**agent.program.environment, "DOCKER_HOST": f"unix://{socket}"})
            stack.callback(agent.stop)
            agent.start()
        eventually(lambda: has_settled(old), SOON_S, "the release has registered the containers")
        assert ("mine", ".Tags[]", "is", "b,c") in facts(old)
        assert_eventually_kept("label", lambda: facts(old), lambda: facts(new))


async def test_released_labels_give_the_same_instances_and_checks(released_program, tmp_path):
    async with await asyncio.start_server(respond, HOST) as first, await asyncio.start_server(respond, HOST) as second:
        engine = engine_with_containers([server.sockets[0].getsockname()[1] for server in (first, second)])
        with TemporaryDirectory(dir="/tmp") as short:  # short enough for a socket path
            async with engine.serving(f"{short}/engine"):
                await asyncio.to_thread(compare, released_program, tmp_path, f"{short}/engine")
