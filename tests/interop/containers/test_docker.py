"""An agent follows Docker's own engine: its health checks, its stop signal, its shutdown and its crash."""

import httpx
import pytest

from tests.support.sizes import sized

from .discovery import ROSTRA, in_dns, serve, wait_for
from .docker import DockerMachine, with_docker
from .podman import Machine, machines_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]


def start_agent(machine: Machine, *flags: str) -> None:
    machine.spawn(ROSTRA, "agent", "-dev", "-containers", f"-bind={machine.address}", f"-client={machine.address}", *flags)


def in_catalog(machine: Machine) -> list[int]:
    return sorted(each["ServicePort"] for each in httpx.get(f"http://{machine.address}:8500/v1/catalog/service/web", timeout=30).json())


@with_docker
def test_dns_follows_health_and_the_stop_signal() -> None:
    with machines_of(DockerMachine) as [one]:
        start_agent(one)
        checked = serve(one, 8081, "--health-cmd=test ! -e /ill", "--health-interval=1s", "--health-retries=1")
        plain = serve(one, 8082)
        wait_for("both are in DNS", lambda: in_dns(one, "web") == [8081, 8082])
        one.engine("exec", checked, "touch", "/ill")
        wait_for("unhealthy, and out of DNS", lambda: in_dns(one, "web") == [8082])
        one.engine("kill", "--signal=TERM", plain)
        wait_for("stopping, and out of DNS", lambda: in_dns(one, "web") == [])
        assert in_catalog(one) == [8081, 8082]
        one.engine("restart", plain)
        wait_for("restarted, and in DNS", lambda: in_dns(one, "web") == [8082])


@with_docker
def test_no_instance_outlives_a_shutdown_of_docker() -> None:
    ports = list(range(8081, sized(8084, full=8090)))
    with machines_of(DockerMachine) as [one]:
        start_agent(one)
        for port in ports:
            serve(one, port, "--restart=unless-stopped" if port == 8081 else "--restart=no")
        wait_for("all are in DNS", lambda: in_dns(one, "web") == ports)
        one.shut_down_engine()
        wait_for("none is in the catalog", lambda: in_catalog(one) == [])
        one.start_engine()
        wait_for("the restarted one is back", lambda: in_dns(one, "web") == [8081])


@with_docker
def test_after_a_crash_of_docker_only_the_containers_that_live_stay_in_dns() -> None:
    with machines_of(DockerMachine) as [one]:
        start_agent(one)
        serve(one, 8081)
        udp = ("-lSERVICE_NAME=web", one.busybox(), "sleep", "1000")
        doomed = serve(one, 8082), one.engine("run", "-d", "-p8083:53/udp", *udp)
        processes = one.engine("inspect", "--format={{.State.Pid}}", *doomed).split()
        wait_for("all are in DNS", lambda: in_dns(one, "web") == [8081, 8082, 8083])
        one.stop_engine()
        one.run("busybox", "kill", "-KILL", *processes)
        wait_for("the dead ones are out of DNS", lambda: in_dns(one, "web") == [8081])


@pytest.mark.parametrize("kind", [DockerMachine, Machine], ids=["docker", "podman"])
@with_docker
def test_a_hanging_check_has_one_process_and_recovers(kind) -> None:
    with machines_of(kind) as [one]:
        start_agent(one, "-enable-script-checks")
        box, api = serve(one, 8081), f"http://{one.address}:8500/v1/agent"
        script = "echo started >> /runs; until test -e /done; do sleep 1; done"
        check = {"Name": "c", "DockerContainerID": box, "Args": ["sh", "-c", script], "Interval": "1s", "Timeout": "3s"}
        wait_for("it is registered", lambda: httpx.put(f"{api}/check/register", json=check).is_success)
        wait_for("a run is skipped", lambda: "still running" in httpx.get(f"{api}/checks").json()["c"]["Output"])
        assert one.engine("exec", box, "cat", "/runs") == "started"
        one.engine("exec", box, "touch", "/done")
        wait_for("it passes", lambda: httpx.get(f"{api}/checks").json()["c"]["Status"] == "passing")


@with_docker
def test_a_port_that_is_published_only_for_ipv6_is_no_instance_of_an_ipv4_node() -> None:
    with machines_of(DockerMachine) as [one]:
        one.engine("run", "-d", "-p[::]:8081:80", "-lSERVICE_NAME=web", one.busybox(), "httpd", "-f")
        serve(one, 8082)
        with pytest.raises(httpx.ConnectError):
            httpx.get(f"http://{one.address}:8081/")
        start_agent(one)
        wait_for("only the other one is in DNS", lambda: in_dns(one, "web") == [8082])
