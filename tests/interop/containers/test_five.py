"""The Compose procedures of guides/operate/processes.md, with a Docker engine for each machine. The first one builds the image."""

import json
import re
import shutil
from functools import partial

import pytest

from ...process.pages.journey_scene import FIVE, GUIDE, changes_of
from ...process.pages.page import blocks
from . import image
from .compose import addresses, curl
from .discovery import wait_for
from .reader import command_in, readers_machines, with_base_image

pytestmark = [pytest.mark.timeout(3600), pytest.mark.interop("prometheus", "dig")]

command = partial(command_in, GUIDE)
COMPOSE = "docker compose -p rostra-five"
BACKUPS = "/var/lib/rostra-backups"
HINTED = {"/v1/catalog/nodes": "barrier", "/v1/agent/members": "response"}
"""What every server reuses. A follower reuses the leader's address only while other reads give it a read grant."""
NODES = ["machine-4", "server-1", "server-2", "server-3"]


@with_base_image
def test_the_guide_leads_from_one_machine_to_a_secure_cluster():
    with readers_machines(4) as machines:
        first, *others = machines
        one_server_starts(first)
        each_container_takes_commands(first)
        a_frozen_service_is_unhealthy(first)
        first.engine("save", "--output=image.tar", image.NAME)
        for machine in others:
            machine.engine("load", "--input", first.directory / "image.tar")
        two_servers_and_a_client_join(machines)
        the_cluster_becomes_secure(machines)
        the_address_comes_after_docker(machines)
        every_raft_log_is_lost(machines[:3])
        the_cluster_bootstraps_from_a_backup(machines)
        the_secure_cluster_shrinks(machines[:3])
        backups_go_to_the_host(first)
        the_open_cluster_returns(machines[:3])
        the_open_cluster_shrinks(machines[:3])
        the_only_server_starts_afresh(first)


def one_server_starts(machine):
    up = command_in("README.md", "compose-five.yaml")
    assert up == command("compose-five.yaml")
    machine.pull_base_image()
    machine.type(up)
    wait_for("the server is healthy", lambda: machine.type("rostra status"))
    machine.type("rostra kv put a kept; rostra services register -name web -address 10.1.2.3")
    wait_until_hints_are_used(machine, HINTED | {"/v1/status/leader": "response"})


def each_container_takes_commands(machine):
    for role in FIVE:
        inside = f"{COMPOSE} exec -T {role} rostra"
        assert machine.type(f"{inside} validate").endswith("is valid!")
        flag = ""
        if role != "gateway":
            status = machine.type(f"! {inside} status")
            assert "critical" not in status
            flag = "-http-addr " + re.search(r"gateway:\d+", status)[0]
        assert machine.type(f"{inside} kv get {flag} a") == "kept"


def a_frozen_service_is_unhealthy(machine):
    targets = [{"targets": [f"{address}:9107"], "labels": {"service": role}} for role, address in addresses(machine).items()]
    job = {"job_name": "rostra", "scrape_interval": "5s", "static_configs": targets}
    (machine.directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    machine.spawn("prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=metrics", "--web.listen-address=127.0.0.1:9090")

    def shows(frozen):
        states = dict(line.split() for line in machine.type(COMPOSE + " ps --format '{{.Service}} {{.Health}}'").splitlines())
        assert states == {role: "unhealthy" if role in frozen else "healthy" for role in FIVE}
        scraped = json.loads(machine.type("curl -sf '127.0.0.1:9090/api/v1/query?query=up==1'"))["data"]["result"]
        return {each["metric"]["service"] for each in scraped} == set(FIVE) - set(frozen)

    def send(name, roles):
        for role in roles:
            machine.type(f"{COMPOSE} exec -T {role} sh -c 'kill -{name} $(cat /proc/1/task/1/children)'")

    wait_for("all are healthy and scraped", partial(shows, ()))
    for frozen in (("dns", "consensus"), ("gossip", "catalog", "gateway")):
        send("STOP", frozen)
        wait_for(f"only {frozen} are unhealthy", partial(shows, frozen))
        send("CONT", frozen)
    wait_for("all are healthy again", partial(shows, ()))


def two_servers_and_a_client_join(machines):
    *servers, client = machines
    for server in servers:
        server.type(command("ip_nonlocal_bind"))
    start(servers, "three servers")
    client.type(command("-retry-join"))
    wait_until_healthy(machines)
    assert client.type("dig @127.0.0.1 -p 8600 +short web.service.consul") == "10.1.2.3"
    assert client.type("dig @127.0.0.1 -p 8600 +short consul.service.consul | sort").split() == [each.address for each in servers]

    servers[0].type("docker compose down")
    wait_for("two servers take a write", lambda: client.type("rostra kv put b 1"))
    start(servers[:1], "three servers")
    servers[1].type("docker compose up --detach --force-recreate gossip")
    wait_until_healthy(machines)


def the_cluster_becomes_secure(machines):
    *servers, client = machines
    first = servers[0]
    first.type(command("snapshot save"))
    for server in servers:
        server.type("docker compose down")
    first.type(command("rostra node key"))
    for machine in machines[1:]:
        shutil.copytree(first.clone / "secrets", machine.clone / "secrets")
    for server in servers:
        server.type(command("sudo install -D"))
    start(servers, "three servers", "secure")
    wait_for("the backup is restored", lambda: first.type(command("snapshot restore")))
    client.type(command("ROSTRA_INVITE"))
    token = token_of(first)
    wait_until_healthy(machines, token)
    assert "kept" not in curl(client, "/v1/kv/a?raw")
    wait_for("the service is left out", lambda: curl(client, "/v1/catalog/service/web", token=token) == "[]")
    for role in FIVE:
        first.type(f"docker compose exec -T {role} rostra validate -quiet")


def the_address_comes_after_docker(machines):
    first = machines[0]
    first.shut_down_engine()
    first.type(f"ip address delete {first.address}/24 dev eth0")
    first.start_engine()
    wait_for("all containers run without the address", lambda: set(addresses(first)) == set(FIVE))
    first.type(f"ip address add {first.address}/24 dev eth0")
    wait_until_healthy(machines, token_of(first))


def every_raft_log_is_lost(servers):
    first = servers[0]
    wait_for("a backup is current", lambda: "contains the current members" in as_admin(first, "rostra rotate status"))
    for server in servers:
        server.type("docker compose rm --stop --force consensus; docker volume rm rostra-secure_consensus")
    for server in servers:
        server.type("docker compose up --detach")
    wait_for("the status advises a backup", lambda: "-backup-key-file" in as_admin(first, "! rostra status"))


def the_cluster_bootstraps_from_a_backup(machines):
    *servers, _ = machines
    first = servers[0]
    for server in servers:
        server.type(command("docker compose cp"))
    saved = first.type(f"ls {BACKUPS}")
    assert ".snap.age" in saved
    bootstrap(first, command("ROSTRA_BACKUP_KEY_FILE"))
    first.type(command("sudo rm"))
    for server in servers[1:]:
        server.type("docker compose up --detach")
    wait_until_healthy(machines, token_of(first))
    assert "backup.key" not in first.type("ls /etc/rostra-secrets; docker inspect $(docker compose ps -q)")
    assert first.type(f"ls {BACKUPS}") == saved
    assert first.type("ls $(docker volume inspect --format '{{.Mountpoint}}' rostra-secure_catalog)/backups") == saved


def bootstrap(server, commands):
    """Gossip and the catalog start first: the other services must not mistake the published admission port for another cluster."""
    server.type(f"{commands.rstrip()} gossip catalog")
    wait_for("the catalog waits", lambda: "will not serve requests until" in server.type("docker compose logs catalog"))
    server.type(commands)
    wait_for("the server has the backup", lambda: as_admin(server, "rostra status"))


def the_secure_cluster_shrinks(servers):
    first = servers[0]
    for number in (3, 2):
        as_admin(first, f"rostra node remove server-{number}")
        servers[number - 1].type("docker compose down")
    one_server_remains(first, token_of(first))


def backups_go_to_the_host(server):
    before = set(server.type(f"ls {BACKUPS}/*.snap.age").split())
    server.type(f"echo ROSTRA_BACKUP_TO={BACKUPS} >> .env; docker compose up --detach")
    wait_for("the host has a new backup", lambda: set(server.type(f"ls {BACKUPS}/*.snap.age").split()) - before)
    server.type(f"rostra snapshot inspect -key-file secrets/backup.key {BACKUPS}")

    variables = dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_REGION", "AWS_ENDPOINT_URL"), "set")
    assignments = " ".join(f"{name}={value}" for name, value in variables.items())
    for name, service in json.loads(server.type(f"{assignments} docker compose config --format json"))["services"].items():
        assert variables.items() <= service["environment"].items()
        assert [each.get("read_only", False) for each in service["volumes"] if each["target"] == BACKUPS] == [name != "catalog"]


def the_open_cluster_returns(servers):
    for server in servers:
        server.type("docker compose down")
    start(servers, "three servers")
    wait_for("the open cluster has its data", lambda: servers[1].type("rostra kv get a") == "kept")


def the_open_cluster_shrinks(servers):
    first = servers[0]
    first.type("rostra operator autopilot state -wait 5m")
    for count in (2, 1):
        servers[count].type(command("--restart no"))
        assert voters(first) == [f"{each.address}:8300" for each in servers[:count]]
    one_server_remains(first)


def the_only_server_starts_afresh(server):
    server.type("docker compose rm --stop --force consensus; docker volume rm rostra-five_consensus; docker compose up --detach")
    wait_for("the status advises a restore", lambda: "lan.peers" in server.type("! rostra status"))
    server.type("rostra snapshot save -stale last.snap")
    server.type(command("lan.peers"))
    wait_for("the backup is restored", lambda: server.type("rostra snapshot restore last.snap"))
    assert server.type("rostra kv get b") == "alone"


def one_server_remains(server, token=""):
    [changes] = [each.text for each in blocks(GUIDE) if each.text.startswith("-ROSTRA_BOOTSTRAP_EXPECT=3")]
    lines = (server.clone / ".env").read_text().splitlines()
    for line in server.adapt(changes).splitlines():
        (lines.append if line[0] == "+" else lines.remove)(line[1:])
    (server.clone / ".env").write_text("\n".join(lines) + "\n")
    for up in ("docker compose up --detach", "docker compose down && docker compose up --detach"):
        server.type(up)
        wait_for("one server is healthy", lambda: server.type(f"rostra status -token='{token}'"))
        assert voters(server, token) == [f"{server.address}:8300"]
        assert server.type(f"export CONSUL_HTTP_TOKEN={token}; rostra kv put b alone >&2; rostra kv get a") == "kept"


def token_of(machine):
    return as_admin(machine, "echo $CONSUL_HTTP_TOKEN")


def as_admin(machine, commands):
    return machine.type(f". secrets/admin.env; {commands}")


def voters(machine, token=""):
    peers = json.loads(curl(machine, "/v1/operator/raft/configuration", "--fail", token=token))["Servers"]
    return sorted(each["Address"] for each in peers if each["Voter"])


def start(servers, *steps):
    """Only the first machine has the build cache, so the others use its image."""
    variables = "".join(f"{line[1:]}\n" for step in steps for line in changes_of(step) if line[0] == "+")
    for server in servers:
        (server.clone / ".env").write_text(server.adapt(variables.replace("ADDR=10.0.0.1", f"ADDR={server.address}")))
        up = command("docker compose down && docker compose up")
        server.type(up if server.name == "machine-1" else up.replace("--build", ""))


def wait_until_healthy(machines, token=""):
    def is_healthy(machine):
        machine.type(f"rostra status -token='{token}'")  # it also fails if gossip gets no UDP packets
        assert voters(machine, token) == [f"{each.address}:8300" for each in machines[:3]]
        assert sorted(each["Node"] for each in json.loads(curl(machine, "/v1/health/state/passing", "--fail", token=token))) == NODES
        return curl(machine, "/v1/kv/a?raw", token=token) == "kept"

    for machine in machines:
        wait_for(f"{machine.name} is healthy", partial(is_healthy, machine))
    for server in machines[:3]:
        wait_until_hints_are_used(server, HINTED, token)


def wait_until_hints_are_used(machine, paths, token=""):
    def saved(reused):
        metrics = machine.run("curl", "-sf", f"{addresses(machine)['gateway']}:9107/metrics")
        return sum(map(float, re.findall(rf'rostra_hinted_reads_total{{reused="{reused}"}} (\S+)', metrics)))

    def grows(path, reused, before):
        curl(machine, f"{path}#[1-200]", "--fail", token=token)  # curl repeats the request
        return saved(reused) > before

    for path, reused in paths.items():
        wait_for(f"{machine.name} uses a hint for {path}", partial(grows, path, reused, saved(reused)))
