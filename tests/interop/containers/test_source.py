"""Agents register the containers of real Podman engines, as docs/guides/use/containers.md says."""

import json
import shlex
import subprocess
from typing import Any

import httpx
import psutil
import pytest

from tests.support.waiting import eventually

from ...process.pages.page import blocks
from ..stack.isolation import BINARIES, ROOT
from .discovery import ROSTRA, in_dns, wait_for
from .podman import LIMIT_S, NETWORK, machines, with_podman

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]

MANAGEMENT, CONTAINERS = "0b3f1c52-7d0a-4c55-9a51-3a1f0e6c2d01", "6e1d9a74-2b8c-4f30-8c17-5d4b7a9e0f02"


def from_guide(language: str) -> list[str]:
    found = blocks(ROOT / "docs/guides/use/containers.md")
    return [each.text.replace("10.0.0.", f"{NETWORK}.").replace("\\\n", "") for each in found if each.language == language]


@with_podman
def test_dns_follows_the_containers_with_access_control_and_through_restarts() -> None:
    with machines(1) as (one,), httpx.Client(base_url=f"http://{one.address}:8500/v1", headers={"X-Consul-Token": MANAGEMENT}) as api:

        def start_agent() -> psutil.Process:
            tokens = {"initial_management": MANAGEMENT, "agent": MANAGEMENT, "dns": MANAGEMENT}
            settings = {"acl": {"enabled": True, "default_policy": "deny", "tokens": tokens}, "containers": {"token": CONTAINERS}}
            (one.directory / "agent.json").write_text(json.dumps(settings))
            words = shlex.split(from_guide("sh")[0].splitlines()[0], comments=True)[1:]
            entered = one.spawn(ROSTRA, *words, "-config-file=agent.json", f"-client={one.address}")
            eventually(lambda: in_dns(one, "consul") == [8300], LIMIT_S, "the agent answers")
            return psutil.Process(entered.pid).children()[0]

        def instance() -> dict[str, Any]:
            [found] = api.get("/catalog/service/web").json()
            return found

        def sources() -> str:
            return "".join(each["text"] for each in api.get("/console/status").json()["verdicts"] if each["subject"] == "sources")

        agent, sleeper = start_agent(), (one.busybox(), "sleep", "1000")
        api.put("/acl/policy", json={"Name": "containers", "Rules": from_guide("hcl")[0]}).raise_for_status()
        api.put("/acl/token", json={"SecretID": CONTAINERS, "Policies": [{"Name": "containers"}]}).raise_for_status()
        one.podman("run", "-d", "--name=wrong", "--network=host", "-lSERVICE_81_NAME=wrong", "-lSERVICE_CHECK_SCRIPT=true", *sleeper)
        settings = ("-lSERVICE_NAME=web", "-eSERVICE_PASSWORD=secret", "--health-cmd=test ! -e /ill", "--health-retries=1")
        one.podman("run", "-d", "--name=web", "-p8080:80", *settings, *sleeper)
        wait_for("registered", lambda: api.get("/catalog/service/web").json())
        assert (in_dns(one, "web"), instance()["ServiceMeta"]) == ([], {"external-source": "docker"})
        one.podman("healthcheck", "run", "web")
        wait_for("healthy, and in DNS", lambda: in_dns(one, "web") == [8080])
        wait_for("the status names the wrong one", lambda: "container wrong: SERVICE_CHECK_SCRIPT is not allowed" in sources())
        refused = api.put("/agent/service/deregister/machine-1:web:80")
        assert (refused.status_code, "is managed by container web" in refused.text) == (400, True)

        before = instance()
        one.stop_engine()
        agent.kill()
        agent.wait(LIMIT_S)
        start_agent()
        wait_for("the status names the engine", lambda: "The container engine is not responding" in sources())
        one.start_engine()
        wait_for("the engine is back", lambda: "machine-1:web:80" in api.get("/agent/services").json())
        assert (instance(), in_dns(one, "web")) == (before, [8080])

        one.podman("exec", "web", "touch", "/ill")
        subprocess.run(one.inside("podman", "healthcheck", "run", "web"), env=one.environment, capture_output=True, check=False)
        wait_for("unhealthy, and out of DNS", lambda: in_dns(one, "web") == [])
        one.podman("kill", "web")
        wait_for("killed, and out of the catalog", lambda: api.get("/catalog/service/web").json() == [])


@with_podman
def test_one_traefik_routes_to_the_replicas_on_two_machines(require) -> None:
    require(str(BINARIES / "traefik"))
    agents, traefik = from_guide("sh")[:2]
    with machines(2) as both, httpx.Client(base_url=f"http://{both[0].address}:8000", headers={"Host": "shop.example"}) as client:
        one, two = both

        def routed() -> list[int]:
            """The ports that Traefik sends requests to. A request that hangs would hide when this changes."""
            service = client.get(f"http://{one.address}:8080/api/http/services/web@consulcatalog").json()
            return sorted(int(each["url"].rpartition(":")[2]) for each in service["loadBalancer"]["servers"])

        def answers() -> set[str]:
            """The host names of the containers that get twelve requests, or a failure."""
            try:
                return {
                    each.text.strip() if each.is_success else "error" for each in (client.get("/hostname", timeout=1) for _ in range(12))
                }
            except httpx.TransportError:
                return {"error"}

        for machine, line in zip(both, agents.splitlines(), strict=True):
            machine.spawn(ROSTRA, *shlex.split(line, comments=True)[1:], f"-client=127.0.0.1 {machine.address}")
            machine.podman("commit", machine.podman("create", machine.busybox(), "httpd", "-f", "-h", "/etc"), "localhost/shop")
            (machine.directory / "compose.yaml").write_text(from_guide("yaml")[0])
            machine.compose(machine.directory / "compose.yaml", "up", "-d")
        one.spawn(BINARIES / "traefik", *shlex.split(traefik)[1:], "--api.insecure=true")
        here, there = (machine.podman("ps", "--quiet").split() for machine in both)
        assert len(here) == len(there) == 2
        wait_for("all four replicas answer", lambda: answers() == {*here, *there})

        left = routed()
        left.remove(int(two.podman("port", there[0], "80").rpartition(":")[2]))
        two.podman("kill", there[0])
        wait_for("a killed container is out of DNS", lambda: in_dns(one, "web") == left)
        wait_for("and then gets no request", lambda: routed() == left)
        wait_for("the other three answer", lambda: answers() == {*here, there[1]})
        two.kill()
        passing = ("busybox", "wget", "-qO-", "127.0.0.1:8500/v1/health/service/web?passing")
        wait_for(
            "a killed machine has no passing instance",
            lambda: [each["Node"]["Node"] for each in json.loads(one.run(*passing))] == [one.name] * 2,
        )
        wait_for("and gets no request", lambda: answers() == set(here))
