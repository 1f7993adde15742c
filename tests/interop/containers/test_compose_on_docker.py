"""The Compose files on Docker's engine, which restarts containers and runs their health checks."""

import json

import pytest

from ...process.pages.page import blocks
from ..stack.isolation import ROOT
from . import image
from .agentless import check_agentless_application
from .compose import AGENTS, MEMBERS, addresses, agents, curl, servers_in_dns, servers_of, with_image
from .discovery import ROSTRA, in_dns, serve, wait_for
from .docker import DockerMachine
from .podman import COMPOSE, NETWORK, Machine, machines_of

pytestmark = pytest.mark.timeout(900)

RUNNERS = 1


def health(machine: Machine) -> list[str]:
    return [each["State"]["Health"]["Status"] for each in agents(machine)]


@pytest.mark.parametrize("name", AGENTS)
@with_image
def test_a_cluster_returns_after_a_restart_of_docker_and_after_a_crash_of_gossip(name: str) -> None:
    file = image.DOCKER / name
    with machines_of(DockerMachine) as [one]:
        one.engine("load", "--input", image.archive())
        one.compose(file, "up", "--detach")
        token = one.compose(file, "run", "--rm", "-T", "init", "cat /secrets/admin/admin.env").partition("=")[2]

        def passing() -> list[str]:
            return sorted(check["Node"] for check in json.loads(curl(one, "/v1/health/state/passing", "--fail", token=token)))

        def wait_until_it_serves(key: str) -> None:
            wait_for("all containers are healthy", lambda: health(one) == ["healthy"] * AGENTS[name])
            wait_for("a write succeeds", lambda: curl(one, f"/v1/kv/{key}", "-XPUT", "-d1", token=token) == "true")
            wait_for("all members are alive", lambda: passing() == MEMBERS[name])
            wait_for("DNS has the servers", lambda: servers_in_dns(one) == servers_of(addresses(one)))
            wait_for("the cluster is well", lambda: one.run(ROSTRA, "status", variables={"CONSUL_HTTP_TOKEN": token}))
            for address in servers_in_dns(one):
                one.run("bash", "-c", f": < /dev/tcp/{address}/8300")

        wait_until_it_serves("a")
        one.shut_down_engine()
        one.start_engine()
        wait_until_it_serves("b")

        crashed = one.compose(file, "ps", "--quiet", "server-1" if name == "compose.yaml" else "gossip")
        one.run("busybox", "kill", "-KILL", one.engine("inspect", "--format={{.State.Pid}}", crashed))
        wait_for("Docker restarts it", lambda: one.engine("inspect", "--format={{.RestartCount}}", crashed) != "0")
        wait_until_it_serves("c")
        assert json.loads(curl(one, "/v1/kv/?keys", token=token)) == ["a", "b", "c"]


@with_image
def test_replicas_are_scaled_up_and_down_and_return_after_a_restart_of_docker() -> None:
    file = image.DOCKER / "compose-replicas.yaml"
    with machines_of(DockerMachine) as [one]:
        one.engine("load", "--input", image.archive())
        one.compose(file, "up", "--detach")
        token = one.compose(file, "run", "--rm", "-T", "init", "cat /secrets/admin/admin.env").partition("=")[2]

        def published(service: str, port: str) -> list[str]:
            own = [each for each in agents(one) if each["Config"]["Labels"]["com.docker.compose.service"] == service]
            return [each["NetworkSettings"]["Ports"][port][0]["HostPort"] for each in own]

        def writes() -> list[str]:
            put = ("curl", "--silent", "--max-time", "20", "-XPUT", f"-HX-Consul-Token: {token}")
            return [one.run(*put, f"127.0.0.1:{port}/v1/kv/a") for port in published("gateway", "8500/tcp")]

        def lookups() -> list[str]:
            return [one.run("dig", "@127.0.0.1", "-p", port, "+short", "server-1.node.consul") for port in published("dns", "8600/udp")]

        def wait_until_all_serve(gateways: int, dns: int) -> None:
            wait_for("each gateway takes a write", lambda: writes() == ["true"] * gateways)
            wait_for("each replica of DNS answers", lambda: lookups() == [addresses(one)["server-1"]] * dns)
            wait_for("all containers are healthy", lambda: health(one) == ["healthy"] * (AGENTS["compose.yaml"] + RUNNERS + gateways + dns))

        wait_until_all_serve(2, 2)
        check_agentless_application(one, "rostra_rostra", "gateway:8500", token)
        volumes = one.engine("volume", "ls", "--quiet")
        for gateways, dns in ((5, 3), (1, 1)):
            one.compose(file, "up", "--detach", f"--scale=gateway={gateways}", f"--scale=dns={dns}")
            wait_until_all_serve(gateways, dns)
        assert one.engine("volume", "ls", "--quiet") == volumes
        assert {each["RestartCount"] for each in agents(one)} == {0}
        assert "server-3" in one.compose(file, "exec", "-T", "client", "rostra", "members", "-http-addr=gateway:8500", f"-token={token}")

        one.shut_down_engine()
        one.start_engine()
        wait_until_all_serve(1, 1)


@with_image
def test_the_agent_of_the_guide_registers_what_another_machine_reaches_and_returns_with_docker() -> None:
    once, on_each = (each.text for each in blocks(ROOT / "docs/guides/use/containers.md") if "machine.env" in each.text)
    with machines_of(DockerMachine, 2) as (one, two):
        patient = "-hcl=gossip_lan { suspicion_mult = 30 }"  # on a busy machine, the restart below takes longer than the default of 5 s
        one.spawn(
            ROSTRA, "agent", "-server", "-init", "-data-dir=data", f"-bind={one.address}", f"-client=127.0.0.1 {one.address}", patient
        )
        two.engine("load", "--input", image.archive())
        wait_for("the server answers", lambda: in_dns(one, "consul") == [8300])
        one.run("sh", "-ec", f"PATH={ROSTRA.parent}:$PATH; . data/admin.env\n{once}")
        (two.directory / "machine.env").write_text(f"{(one.directory / 'machine.env').read_text()}ENGINE_SOCKET={two.socket}\n")
        (two.directory / "deploy").symlink_to(ROOT / "deploy")
        for shown, ours in {"10.0.0": NETWORK, "/var/run/docker.sock": two.socket, "docker compose": COMPOSE, "--build": ""}.items():
            on_each = on_each.replace(shown, str(ours))
        two.run("sh", "-ec", on_each)
        container = serve(two, 8081, "--restart=unless-stopped")
        serve(two, 8082)
        wait_for("both are in DNS", lambda: in_dns(one, "web") == [8081, 8082])
        address = one.run("dig", "@127.0.0.1", "-p", "8600", "+short", "web.service.consul")
        assert one.run("busybox", "wget", "-qO-", f"{address}:8081/etc/hostname") == container[:12]
        wait_for("the agent is healthy", lambda: health(two) == ["healthy"])

        token = (one.directory / "data/admin.env").read_text().partition("TOKEN=")[2].split()[0]
        session = json.loads(curl(two, "/v1/session/create", "-XPUT", token=token))["ID"]
        assert curl(two, f"/v1/kv/lock?acquire={session}", "-XPUT", token=token) == "true"
        before = curl(one, "/v1/catalog/service/web", "--fail", token=token)
        two.engine("restart", agents(two)[0]["Id"])
        wait_for("the agent is healthy again", lambda: health(two) == ["healthy"])
        assert session in curl(one, "/v1/kv/lock", token=token)
        assert curl(one, "/v1/catalog/service/web", token=token) == before, "the instances were not registered anew"

        two.shut_down_engine()
        wait_for("none is in DNS", lambda: in_dns(one, "web") == [])
        two.start_engine()
        wait_for("the restarted one is back", lambda: in_dns(one, "web") == [8081])


@with_image
def test_an_agent_without_the_hosts_network_registers_no_published_port_and_says_why() -> None:
    with machines_of(DockerMachine) as [one]:
        one.engine("load", "--input", image.archive())
        serve(one, 8081)
        options = (f"--volume={one.socket}:/var/run/docker.sock", f"--group-add={one.socket.stat().st_gid}", "-p127.0.0.1:8500:8500")
        one.engine("run", "-d", *options, image.NAME, "agent", "-dev", "-containers", "-bind=0.0.0.0", "-client=0.0.0.0")
        wait_for("the status has the way out", lambda: "the agent needs network_mode: host" in curl(one, "/v1/console/status"))
        assert json.loads(curl(one, "/v1/catalog/service/web")) == []
