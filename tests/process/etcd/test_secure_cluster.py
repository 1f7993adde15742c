"""A cluster of ``rostra init`` on a real etcd, with real web servers and a held lock, loses its leader's network and then etcd's space."""

import json
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from tests.process.admission.shop import SERVICE
from tests.support.waiting import Stopwatch, eventually

from ..faults.subject import other_rostra
from ..harness.defaults import SOON_S
from ..harness.etcd import Etcd, Files, Member, started
from ..harness.lan import reason_against
from ..harness.machines import Machine, Site, site_on_lan
from ..harness.program import Program, prepared_rostra
from ..harness.running import Running
from ..tls.pki import Pki

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl"), pytest.mark.timeout(600)]

SERVERS = ("s1", "s2", "s3")
CLIENTS = ("web1", "web2")
QUOTA_BYTES = 30_000_000
LOCK = "shop/.lock"
LOCK_TTL = "15s"
"""That of the session of ``rostra lock``."""
NOTICE_S = 30.0


@dataclass
class Scene:
    site: Site
    etcd: Etcd
    web_servers: dict[str, Running]
    lock_command: Running


@pytest.fixture
def scene(tmp_path: Path) -> Iterator[Scene]:
    if reason := reason_against():
        pytest.skip(reason)
    program = other_rostra() or prepared_rostra()
    with ExitStack() as stack:
        site = stack.enter_context(site_on_lan(tmp_path, (*SERVERS, *CLIENTS)))
        etcd = stack.enter_context(started(etcd_of(site)))
        start_cluster(site, etcd, program)
        web_servers = {}
        for name in CLIENTS:
            web_servers[name] = serve_web(site, site[name])
            stack.callback(web_servers[name].kill)
        holder = site[CLIENTS[0]]
        eventually(lambda: "serfHealth" in holder.api.get(f"/v1/health/node/{holder.name}").text, SOON_S, "it can have a session")
        variables = {**program.environment, "CONSUL_HTTP_ADDR": holder.api.address, "CONSUL_HTTP_TOKEN": site.token}
        lock_command = Running(replace(program, environment=variables), tmp_path, ["lock", "shop", "echo held; exec sleep 1200"])
        stack.callback(lock_command.kill)
        lock_command.wait_for_line("held", SOON_S)
        yield Scene(site, etcd, web_servers, lock_command)


def etcd_of(site: Site) -> Etcd:
    """One member with mutual TLS, on the network that is never cut."""
    pki = Pki(site.directory / "pki")
    files = Files(pki.ca_file, *pki.make("server", f"-additional-ipaddress={site.lan.own_address}"))
    etcd = Etcd(site.directory, 0, quota_bytes=QUOTA_BYTES, files=files)
    etcd.members.append(Member(site.directory / "e1", "e1", site.lan.own_address, files))
    return etcd


def start_cluster(site: Site, etcd: Etcd, program: Program) -> None:
    secrets = site.directory / "secrets"
    made = program.run(site.directory, "init", "-servers", ",".join(site[name].host for name in SERVERS), str(secrets))
    assert made.returncode == 0, made.stderr
    (site.token,) = re.findall("CONSUL_HTTP_TOKEN=(.*)", (secrets / "admin.env").read_text())
    tls = f'-hcl=etcd {{ ca_file = "{etcd.files.ca}" cert_file = "{etcd.files.cert}" key_file = "{etcd.files.key}" }}'
    on_etcd = ("-bootstrap-expect=3", "-consensus-engine=etcd", f"-etcd-endpoint={etcd.endpoints[0]}", tls)
    for name in SERVERS:
        site[name].start(f"-init-from={secrets / 'cluster.json'}", *on_etcd, program=program)
    for name in CLIENTS:
        site[name].start(f"-invite-file={secrets / 'invite'}", program=program)
    for agent in site.machines:
        agent.serves()


def serve_web(site: Site, agent: Machine) -> Running:
    """Starts a web server on the agent's host, and registers it with its own token and an HTTP check."""
    python = site.lan.hosts[agent.name].program(Program([sys.executable]))
    server = Running(python, site.directory, ["-m", "http.server", "--bind", agent.host, "80"])
    token = json.loads(agent.cli("acl", "token", "create", "-service-identity=shop", "-format=json"))["SecretID"]
    definition = {"Name": "shop", "Port": 80, "Check": {"HTTP": f"http://{agent.host}/", "Interval": "1s"}}
    agent.api.ask("PUT", "/v1/agent/service/register", definition, headers={"X-Consul-Token": token}).raise_for_status()
    return server


def test_a_cut_off_leader_harms_nobody_and_a_full_etcd_is_named(scene: Scene) -> None:
    site = scene.site
    agents = site.machines
    everywhere = instances_at(site, CLIENTS)
    eventually(lambda: all(agent.dns.addresses(SERVICE) == everywhere and is_well(agent) for agent in agents), SOON_S, "all are well")
    session = lock_holder(agents[0])

    cut_off_the_leader(site)
    assert scene.lock_command.is_running, scene.lock_command.output
    eventually(lambda: all(map(is_well, agents)), 2 * SOON_S, "all are well again")
    assert lock_holder(agents[0]) == session

    fill_etcd_while_a_service_fails(scene)


def cut_off_the_leader(site: Site) -> None:
    """The cut lasts until the others have failed that server, and until a session like that of the lock has expired."""
    witness = site[CLIENTS[0]]
    address = witness.api.get("/v1/status/leader").json().partition(":")[0]
    (leader,) = (name for name in SERVERS if site[name].host == address)
    others = [name for name in site.lan.hosts if name != leader]
    unrenewed = witness.api.put("/v1/session/create", {"TTL": LOCK_TTL}).json()["ID"]
    wrong_responses = []

    def has_lasted() -> bool:
        responses = {name: site[name].dns.addresses(SERVICE) for name in others}
        wrong_responses.extend((name, found) for name, found in responses.items() if found != instances_at(site, CLIENTS))
        critical = {check["Node"] for check in witness.api.get("/v1/health/state/critical").json()}
        wrong_responses.extend((name, "critical") for name in critical - {leader})
        return bool(wrong_responses) or (critical == {leader} and not witness.api.get(f"/v1/session/info/{unrenewed}").json())

    site.lan.partition([leader], others)
    eventually(has_lasted, SOON_S, "the others have failed the old leader")
    assert wrong_responses == []
    assert not is_well(site[leader])
    site.lan.repair_all()


def fill_etcd_while_a_service_fails(scene: Scene) -> None:
    healthy, failing = CLIENTS
    agent = scene.site[failing]
    scene.etcd.fill()
    scene.web_servers[failing].kill()
    watch = Stopwatch()
    eventually(lambda: any("etcd" in each["text"] for each in faults(agent)), NOTICE_S, "the status names etcd")
    print(f"the status named etcd after {watch.elapsed_s:.1f} s")
    eventually(lambda: any(each["subject"] == "sync" for each in faults(agent)), NOTICE_S, "the status says that the check is not stored")
    print(f"the status named the unstored check after {watch.elapsed_s:.1f} s")
    reported = agent.run("status")
    assert (reported.returncode, "is not well" in reported.stdout, "etcd" in reported.stdout) == (2, True, True), reported.stdout

    scene.etcd.make_space()
    agents = scene.site.machines
    left = instances_at(scene.site, [healthy])
    eventually(lambda: all(each.dns.addresses(SERVICE) == left and is_well(each) for each in agents), SOON_S, "the failure reaches DNS")


def instances_at(site: Site, names: Sequence[str]) -> list[str]:
    return sorted(site[name].host for name in names)


def lock_holder(agent: Machine) -> str:
    return agent.api.get(f"/v1/kv/{LOCK}").json()[0]["Session"]


def faults(agent: Machine) -> list[dict[str, Any]]:
    """The verdicts that do not pass. The disk of the test's machine is not judged."""
    verdicts = agent.api.get("/v1/console/status", within_s=20).json()["verdicts"]
    return [each for each in verdicts if each["state"] != "passing" and each["subject"] != "disk"]


def is_well(agent: Machine) -> bool:
    return not faults(agent)
