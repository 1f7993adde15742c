"""The first year of a secure cluster, by the guides and under traffic: a theft, a restore, new secrets and new servers."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.process.deploy.previous import NoHistory, prepared_version, third_version
from tests.process.harness.etcd import Etcd, Files, started
from tests.process.harness.lan import reason_against
from tests.process.harness.program import prepared_rostra
from tests.process.tls.pki import Pki
from tests.support.waiting import eventually

from .hosts import SERVICE, SOON_S, Agent, Town, town_in, traffic
from .secrets import token_in

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

OLD, NEW = ("s1", "s2", "s3"), ("n1", "n2", "n3")
CLIENTS = ("web", "away", "stolen", "late", "last")
REMOVAL_S = 10.0


@pytest.fixture
def town(tmp_path: Path) -> Iterator[Town]:
    if reason := reason_against():
        pytest.skip(reason)
    with town_in(tmp_path, (*OLD, *NEW, *CLIENTS)) as town:
        yield town


@pytest.fixture(params=["raft", pytest.param("etcd", marks=pytest.mark.interop("etcd", "etcdctl"))])
def engine(request: pytest.FixtureRequest, town: Town) -> Iterator[list[str]]:
    """The flags of the servers. etcd is not on their loopback, so it has TLS, and demands a certificate."""
    if request.param == "raft":
        yield ["-bootstrap-expect=3"]
        return
    pki, address = Pki(town.folder), town.lan.own_address
    files = Files(pki.ca_file, *pki.make("server", f"-additional-ipaddress={address}"))
    etcd = Etcd(town.folder, 1, files=files)
    (member,) = etcd.members
    member.url = f"https://{address}:2379"
    block = f'etcd {{ ca_file = "{files.ca}" cert_file = "{files.cert}" key_file = "{files.key}" }}'
    with started(etcd):
        yield ["-consensus-engine=etcd", f"-etcd-endpoint={member.url}", f"-hcl={block}"]


def init(town: Town) -> Path:
    secrets = town.folder / "secrets"
    made = prepared_rostra().run(town.folder, "init", "-servers", ",".join(town[name].address for name in OLD), str(secrets))
    assert made.returncode == 0, made.stderr
    town.token = token_in(secrets)
    town.environment = {"ROSTRA_BACKUP_KEY_FILE": str(secrets / "backup.key")}
    return secrets


def test_a_cluster_of_rostra_init_lives_through_its_first_year(town: Town, engine: list[str]) -> None:
    secrets = init(town)

    def server_flags(*names: str) -> list[str]:
        return [f"-init-from={secrets / 'cluster.json'}", *engine, *(f"-retry-join={town[name].address}" for name in names)]

    for name in OLD:
        town[name].start(*server_flags(*OLD))
    invitation = (secrets / "invite").read_text().strip()
    for name in ("web", "away"):
        town[name].start(f"-invite={invitation}")
    eventually(lambda: town["web"].serves().voters() == set(OLD), SOON_S)
    town["stolen"].start(f"-invite={town['web'].cli('invite', '-ttl=24h')}")
    live_through_the_year(town, invitation, server_flags(*OLD, *NEW))


def test_a_cluster_of_version_0_3_is_upgraded_and_does_the_same(town: Town) -> None:
    """``web`` and ``stolen`` keep the old version. Such a client gets a new authority only when it renews, so it does that often."""
    try:
        old = prepared_version(third_version())
    except NoHistory as error:
        pytest.skip(str(error))
    town.flags = ['-hcl=certificate_lifetime = "60s"']
    first = town["s1"].start("-server", "-init", program=old)
    town.token = eventually(lambda: token_in(first.data), SOON_S)
    for_servers, invitation, of_stolen = (first.serves().cli("invite", "-ttl=24h", *flags) for flags in (["-server"], [], []))
    for name, text in (("s2", for_servers), ("s3", for_servers), ("web", invitation), ("away", invitation), ("stolen", of_stolen)):
        town[name].start(f"-invite={text}", program=old)
    web = town["web"].serves()
    eventually(lambda: web.voters() == set(OLD), SOON_S)
    web.offer(service_token(web)["SecretID"])
    eventually(lambda: web.dns.addresses(SERVICE) == [web.address], SOON_S)
    with traffic(web, town.token):
        for name in (*OLD, "away"):
            town[name].serves().stop()
            town[name].start(program=prepared_rostra()).serves()
            eventually(lambda: web.api.get("/v1/operator/autopilot/health").json()["FailureTolerance"] == 1, SOON_S)
        eventually(lambda: all(each["RenewalTime"] for each in town["s1"].api.get("/v1/acl/nodes").json()), SOON_S, "all have renewed")
    live_through_the_year(town, invitation, [f"-invite={for_servers}", *(f"-retry-join={town[name].address}" for name in OLD)])


def test_a_client_that_was_cut_off_together_with_a_removed_server_returns(town: Town) -> None:
    secrets = init(town)
    for name in OLD:
        town[name].start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=3")
    away, desk = town["away"].start(f"-invite-file={secrets}/invite"), town["s1"]
    eventually(lambda: away.serves().voters() == set(OLD), SOON_S)

    def living(agent: Agent) -> set[str]:
        return {each["Name"] for each in agent.api.get("/v1/agent/members").json() if each["Status"] == 1}

    town.lan.partition(["s1", "s2"], ["s3", "away"])
    eventually(lambda: living(desk.serves()) == {"s1", "s2"}, SOON_S)
    desk.cli("node", "remove", "s3")
    assert not desk.gossip_keys & away.gossip_keys
    town.lan.mend_all()
    eventually(lambda: away.gossip_keys == desk.gossip_keys and living(desk) == {"s1", "s2", "away"}, SOON_S)
    away.serves()
    assert not desk.gossip_keys & town["s3"].gossip_keys


def live_through_the_year(town: Town, invitation: str, server_flags: list[str]) -> None:
    """``invitation`` is from the first day. ``stolen`` came with another one."""
    web, away, stolen, late, last = (town[name] for name in CLIENTS)
    desk = town["s1"].serves()
    honest, lost = service_token(desk), service_token(desk)
    for agent, token in ((web, honest), (away, honest), (stolen, lost)):
        agent.serves().offer(token["SecretID"])
    finds(web, web, away, stolen)
    desk.cli("kv", "put", "kept", "as it was")
    backup = str(town.folder / "before.snap")
    desk.cli("snapshot", "save", backup)

    with traffic(web, town.token) as answers:
        late.start(f"-invite={invitation}").serves().offer(honest["SecretID"])
        known_keys = stolen.gossip_keys
        told = desk.run("node", "remove", "-revoke-invitation", "stolen")
        assert told.returncode == 0, told.stderr
        assert "shop" in told.stdout + told.stderr
        eventually(lambda: stolen.address not in answers[-1], REMOVAL_S)
        since_removal = len(answers)
        gets_nothing(town, stolen, lost["SecretID"], known_keys)  # although the token of its service is still valid
        desk.cli("acl", "token", "delete", "-id", lost["AccessorID"])
        desk.cli("kv", "delete", "kept")
    assert [each for each in answers[since_removal:] if stolen.address in each] == []

    restored = desk.run("snapshot", "restore", backup)
    assert restored.returncode == 0, restored.stderr
    assert lost["AccessorID"] in restored.stdout + restored.stderr
    assert stolen.address not in desk.dns.addresses(SERVICE)
    assert desk.cli("kv", "get", "kept") == "as it was"
    finds(late.serves(), web, away, late)
    finds(web, web, away, late)

    with traffic(web, town.token) as answers:
        away.stop()
        before = desk.gossip_keys, desk.file("authority.pem")
        desk.cli("rotate", "gossip-key")
        desk.cli("rotate", "authority")
        assert not desk.gossip_keys & before[0]
        assert before[1] not in desk.file("authority.pem")
        away.start().serves()
        finds(web, web, away, late)

        for name in NEW:
            town[name].start(*server_flags)
        eventually(lambda: web.voters() == {*OLD, *NEW}, SOON_S)
        for name in OLD:
            town[name].serves().cli("leave")
            town[name].processes[-1].wait(SOON_S)
        desk = town["n1"].serves()
        assert desk.voters() == set(NEW)
        last.start(f"-invite={invitation}", f"-retry-join={desk.address}").serves()

        # The thief starts it again, and tells it where the servers are. Then he asks for a new admission.
        stolen.kill()
        stolen.start(*(each for each in stolen.processes[-1].arguments if each.startswith("-invite")), f"-retry-join={desk.address}")
        gets_nothing(town, stolen, lost["SecretID"], known_keys)
        stolen.kill()
        shutil.rmtree(stolen.data)
        assert stolen.start(program=prepared_rostra()).processes[-1].wait(SOON_S) == 1
        assert "revoked" in stolen.processes[-1].output
    assert [each for each in answers if stolen.address in each] == []
    listed = {each["Node"] for each in json.loads(desk.cli("node", "list", "-format=json"))}
    assert listed >= {*NEW, "web", "away", "late", "last"}
    assert "stolen" not in listed


def gets_nothing(town: Town, stolen: Agent, token: str, known_keys: set[str]) -> None:
    """Its agent runs, and can neither read nor write with any token on its disk."""
    eventually(lambda: stolen.api.get("/").status_code, SOON_S, "its agent runs")
    for secret in (token, json.loads(stolen.file("node.json"))["token"]):
        headers = {"X-Consul-Token": secret}
        try:
            answer = stolen.api.get("/v1/catalog/nodes?consistent", headers=headers, within_s=2)
        except httpx.TimeoutException:
            continue  # it still looks for a server
        assert not answer.is_success, answer.text
    assert stolen.gossip_keys == known_keys
    assert not known_keys & town["web"].gossip_keys
    assert town["web"].api.get("/v1/catalog/node/stolen").json() is None


def finds(asker: Agent, *agents: Agent) -> None:
    eventually(lambda: set(asker.dns.addresses(SERVICE)) == {each.address for each in agents}, SOON_S, f"{asker.name} finds the instances")


def service_token(agent: Agent) -> dict[str, str]:
    return dict(json.loads(agent.cli("acl", "token", "create", "-service-identity=shop", "-format=json")))
