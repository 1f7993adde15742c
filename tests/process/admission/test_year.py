"""The first year of a secure cluster, by the guides and under traffic: a theft, a restore, new secrets and new servers."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.etcd import Etcd, Files, started
from tests.process.harness.lan import reason_against
from tests.process.harness.machines import Machine, Site, site_on_lan
from tests.process.harness.program import prepared_rostra
from tests.process.tls.pki import Pki
from tests.support.waiting import eventually

from .secrets import token_in
from .shop import SERVICE, offer, traffic

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

OLD, NEW = ("s1", "s2", "s3"), ("n1", "n2", "n3")
CLIENTS = ("web", "away", "stolen", "late", "last")
REMOVAL_S = 10.0


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    if reason := reason_against():
        pytest.skip(reason)
    with site_on_lan(tmp_path, (*OLD, *NEW, *CLIENTS)) as site:
        yield site


@pytest.fixture(params=["raft", pytest.param("etcd", marks=pytest.mark.interop("etcd", "etcdctl"))])
def engine(request: pytest.FixtureRequest, site: Site) -> Iterator[list[str]]:
    """The flags of the servers. etcd is not on their loopback, so it has TLS, and demands a certificate."""
    if request.param == "raft":
        yield ["-bootstrap-expect=3"]
        return
    pki, address = Pki(site.directory), site.lan.own_address
    files = Files(pki.ca_file, *pki.make("server", f"-additional-ipaddress={address}"))
    etcd = Etcd(site.directory, 1, files=files)
    (member,) = etcd.members
    member.url = f"https://{address}:2379"
    block = f'etcd {{ ca_file = "{files.ca}" cert_file = "{files.cert}" key_file = "{files.key}" }}'
    with started(etcd):
        yield ["-consensus-engine=etcd", f"-etcd-endpoint={member.url}", f"-hcl={block}"]


def init(site: Site) -> Path:
    secrets = site.directory / "secrets"
    made = prepared_rostra().run(site.directory, "init", "-servers", ",".join(site[name].host for name in OLD), str(secrets))
    assert made.returncode == 0, made.stderr
    site.token = token_in(secrets)
    site.environment = {"ROSTRA_BACKUP_KEY_FILE": str(secrets / "backup.key")}
    return secrets


def test_a_cluster_of_rostra_init_lives_through_its_first_year(site: Site, engine: list[str]) -> None:
    secrets = init(site)

    def server_flags(*names: str) -> list[str]:
        return [f"-init-from={secrets / 'cluster.json'}", *engine, *(f"-retry-join={site[name].host}" for name in names)]

    for name in OLD:
        site[name].start(*server_flags(*OLD))
    invitation = (secrets / "invite").read_text().strip()
    for name in ("web", "away"):
        site[name].start(f"-invite={invitation}")
    eventually(lambda: site["web"].serves().voters() == set(OLD), SOON_S)
    site["stolen"].start(f"-invite={site['web'].cli('invite', '-ttl=24h').strip()}")
    live_through_the_year(site, invitation, server_flags(*OLD, *NEW))


def test_a_client_that_was_cut_off_together_with_a_removed_server_returns(site: Site) -> None:
    secrets = init(site)
    for name in OLD:
        site[name].start(f"-init-from={secrets}/cluster.json", "-bootstrap-expect=3")
    away, desk = site["away"].start(f"-invite-file={secrets}/invite"), site["s1"]
    eventually(lambda: away.serves().voters() == set(OLD), SOON_S)

    def living(agent: Machine) -> set[str]:
        return {each["Name"] for each in agent.api.get("/v1/agent/members").json() if each["Status"] == 1}

    site.lan.partition(["s1", "s2"], ["s3", "away"])
    eventually(lambda: living(desk.serves()) == {"s1", "s2"}, SOON_S)
    desk.cli("node", "remove", "s3")
    assert not gossip_keys(desk) & gossip_keys(away)
    site.lan.repair_all()
    eventually(lambda: gossip_keys(away) == gossip_keys(desk) and living(desk) == {"s1", "s2", "away"}, SOON_S)
    away.serves()
    assert not gossip_keys(desk) & gossip_keys(site["s3"])


def live_through_the_year(site: Site, invitation: str, server_flags: list[str]) -> None:
    """``invitation`` is from the first day. ``stolen`` came with another one."""
    web, away, stolen, late, last = (site[name] for name in CLIENTS)
    desk = site["s1"].serves()
    honest, lost = service_token(desk), service_token(desk)
    for agent, token in ((web, honest), (away, honest), (stolen, lost)):
        offer(agent.serves(), token["SecretID"])
    finds(web, web, away, stolen)
    desk.cli("kv", "put", "kept", "as it was")
    backup = str(site.directory / "before.snap")
    desk.cli("snapshot", "save", backup)

    with traffic(web, site.token) as responses:
        offer(late.start(f"-invite={invitation}").serves(), honest["SecretID"])
        known_keys = gossip_keys(stolen)
        removal = desk.run("node", "remove", "-revoke-invitation", "stolen")
        assert removal.returncode == 0, removal.stderr
        assert "shop" in removal.stdout + removal.stderr
        eventually(lambda: stolen.host not in responses[-1], REMOVAL_S)
        since_removal = len(responses)
        gets_nothing(site, stolen, lost["SecretID"], known_keys)  # although the token of its service is still valid
        desk.cli("acl", "token", "delete", "-id", lost["AccessorID"])
        desk.cli("kv", "delete", "kept")
    assert [each for each in responses[since_removal:] if stolen.host in each] == []

    restored = desk.run("snapshot", "restore", backup)
    assert restored.returncode == 0, restored.stderr
    assert lost["AccessorID"] in restored.stdout + restored.stderr
    assert stolen.host not in desk.dns.addresses(SERVICE)
    assert desk.cli("kv", "get", "kept") == "as it was\n"
    finds(late.serves(), web, away, late)
    finds(web, web, away, late)

    with traffic(web, site.token) as responses:
        away.stop()
        before = gossip_keys(desk), admission_file(desk, "authority.pem")
        desk.cli("rotate", "gossip-key")
        desk.cli("rotate", "authority")
        assert not gossip_keys(desk) & before[0]
        assert before[1] not in admission_file(desk, "authority.pem")
        away.start().serves()
        finds(web, web, away, late)

        for name in NEW:
            site[name].start(*server_flags)
        eventually(lambda: web.voters() == {*OLD, *NEW}, SOON_S)
        for name in OLD:
            site[name].serves().cli("leave")
            site[name].process.wait(SOON_S)
        desk = site["n1"].serves()
        assert desk.voters() == set(NEW)
        last.start(f"-invite={invitation}", f"-retry-join={desk.host}").serves()

        # The thief starts it again, and gives it the servers' addresses. Then he asks for a new admission.
        stolen.kill()
        stolen.start(*(each for each in stolen.process.arguments if each.startswith("-invite")), f"-retry-join={desk.host}")
        gets_nothing(site, stolen, lost["SecretID"], known_keys)
        stolen.kill()
        shutil.rmtree(stolen.data)
        assert stolen.start(program=prepared_rostra()).process.wait(SOON_S) == 1
        assert "revoked" in stolen.process.output
    assert [each for each in responses if stolen.host in each] == []
    listed = {each["Node"] for each in json.loads(desk.cli("node", "list", "-format=json"))}
    assert listed >= {*NEW, "web", "away", "late", "last"}
    assert "stolen" not in listed


def gets_nothing(site: Site, stolen: Machine, token: str, known_keys: set[str]) -> None:
    """Its agent runs, and can neither read nor write with any token on its disk."""
    eventually(lambda: stolen.api.get("/").status_code, SOON_S, "its agent runs")
    for secret in (token, json.loads(admission_file(stolen, "node.json"))["token"]):
        headers = {"X-Consul-Token": secret}
        try:
            response = stolen.api.get("/v1/catalog/nodes?consistent", headers=headers, within_s=2)
        except httpx.TimeoutException:
            continue  # it still searches for a server
        assert not response.is_success, response.text
    assert gossip_keys(stolen) == known_keys
    assert not known_keys & gossip_keys(site["web"])
    assert site["web"].api.get("/v1/catalog/node/stolen").json() is None


def finds(asker: Machine, *agents: Machine) -> None:
    eventually(lambda: set(asker.dns.addresses(SERVICE)) == {each.host for each in agents}, SOON_S, f"{asker.name} finds the instances")


def service_token(agent: Machine) -> dict[str, str]:
    return dict(json.loads(agent.cli("acl", "token", "create", "-service-identity=shop", "-format=json")))


def gossip_keys(agent):
    return set(json.loads((agent.data / "gossip" / "lan.keyring").read_text()))


def admission_file(agent, name):
    return (agent.data / "admission" / name).read_text()
