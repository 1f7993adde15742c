"""The processes of a server that share a key: their settings, and their reports to a real catalog."""

import asyncio
import hmac
import uuid
from functools import partial

import pytest
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from rostra.agent.admission import reporter
from rostra.agent.admission.exchange import Renew, send_request
from rostra.agent.admission.gossip_view import GossipView
from rostra.agent.admission.siblings import Siblings
from rostra.agent.admission.signatures import signed
from rostra.agent.admission.startup import ensure_admitted
from rostra.agent.node.relay import Relay
from rostra.agent.tls.authority import make_key, public_part
from rostra.catalog.admission import admissions
from rostra.catalog.admission import secrets as keeper
from rostra.common.admission.node_key import node_id_of, read_node_key, token_of
from rostra.common.model.identity import Identity
from rostra.common.net.client_tls import client_context
from rostra.common.role_clients.secrets import SecretKind
from rostra.config import load
from rostra.errors import ConfigError, PermissionDenied, RostraError
from rostra.v1.processes_pb2 import NodeProcess
from tests.support.builders import own_process
from tests.support.waiting import until

from ...catalog.conftest import stop
from ...catalog.helpers import member
from .site import NAMES, new_file, site_in

FILE = new_file()
KEY = "-node-key-file=key"
BEGINS = ("-init-from=cluster.json", "-bootstrap-expect=1")
APART = ("-roles=consensus", "-gossip=127.0.0.1:1")


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for module, name in ((keeper, "POLL_INTERVAL_S"), (admissions, "RETRY_DELAY_S"), (reporter, "FILE_POLL_INTERVAL_S")):
        monkeypatch.setattr(module, name, 0.01)
    (tmp_path / "cluster.json").write_text(FILE.text)
    for name in ("key", "other"):
        (tmp_path / name).write_bytes(make_key())


@pytest.fixture
async def site(tmp_path):
    async with site_in(tmp_path, FILE) as site:
        yield site


def loaded(*flags):
    return load(["-bind=127.0.0.1", "-data-dir=data", *flags], {})


def confirmed(site, node):
    return site.world.role.driver.state.store.access.member(node.name).membership.epoch


def reporter_among(node, listed):
    view, siblings = GossipView("dc1"), Siblings(lambda: listed)
    return reporter.Reporter(node.settings, node.identity, node.own, node, view, node.certificates.follow, siblings=siblings)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_token_and_the_id_are_those_of_rfc_5869_however_the_file_is_saved(tmp_path, encoding):
    key = make_key()
    (tmp_path / "saved").write_bytes(key.decode().replace("\n", "\r\n").encode(encoding))
    extracted = hmac.digest(bytes(32), load_pem_private_key(key, None).private_numbers().private_value.to_bytes(32), "sha256")
    for derive, purpose in ((token_of, b"rostra token of s1"), (node_id_of, b"rostra node ID of s1")):
        expected = uuid.UUID(bytes=hmac.digest(extracted, purpose + b"\x01", "sha256")[:16], version=4)
        assert derive(read_node_key(tmp_path / "saved"), "S1") == str(expected)


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ([KEY, "-node=s1", "-server"], "only valid on a server in a secure cluster"),
        ([KEY, "-node=s1", "-server", "-init"], "run rostra init"),
        ([KEY, *BEGINS], "add -node"),
        ([KEY, "-node=s1", *BEGINS, "-roles=catalog"], "add -gossip"),
        ([KEY, "-node=s1", *BEGINS, "-bootstrap-expect=3"], "add -retry-join"),
        ([KEY, "-node=s1", *BEGINS, f"-node-id={uuid.UUID(int=1)}"], "remove node_id"),
        ([KEY, "-node=s1", *BEGINS, '-hcl=consensus_engine = "etcd"'], "on etcd must share a data directory"),
        ([KEY, "-node=s1", "-server", "-hcl=auto_encrypt { allow_tls = true }"], "with auto_encrypt"),
        (["-node-key-file=cluster.json", "-node=s1", *BEGINS], "does not contain a PEM-encoded P-256 private key"),
        (["-node-key-file=absent", "-node=s1", *BEGINS], "absent: No such file"),
    ],
)
def test_a_key_file_that_cannot_work_is_refused(tmp_path, flags, words):
    with pytest.raises(ConfigError, match=f"node_key_file: .*{words}"):
        loaded(*flags)
    assert not (tmp_path / "data").exists()


async def test_the_directory_keeps_its_key_and_refuses_another():
    first = loaded(KEY, "-node=s1", *BEGINS, *APART)
    await ensure_admitted(first)
    later = loaded(*APART).settings
    assert (later.admission.is_apart, later.identity.node_id) == (True, first.settings.identity.node_id)
    assert "PRIVATE KEY" not in repr(later)
    with pytest.raises(ConfigError, match="does not match other"):
        loaded("-node-key-file=other", *APART)
    await ensure_admitted(loaded("-node=s1", *BEGINS, "-data-dir=whole"))
    with pytest.raises(ConfigError, match="already has its own key"):
        loaded(KEY, "-data-dir=whole")


async def test_a_role_without_files_exits_with_advice_when_gossip_answers_elsewhere(site):
    own, listener = site.server.keys.directory, f"-gossip=127.0.0.1:{site.port}"  # any port with TLS
    by_hand = f'-hcl=tls {{ internal_rpc {{ ca_file = "{own.authority}" cert_file = "{own.certificate}" key_file = "{own.key}" }} }}'
    for flags, words in (
        ([*BEGINS, "-roles=catalog"], "-node-key-file"),
        ([await site.invitation(), "-roles=dns"], "-servers"),
        (["-server", by_hand, "-hcl=auto_encrypt { allow_tls = true }", "-roles=catalog"], "with auto_encrypt"),
    ):
        with pytest.raises(RostraError, match=f"does not use the data directory.*{words}"):
            await ensure_admitted(loaded(listener, *flags))


@pytest.mark.ci
async def test_a_process_without_gossip_fetches_the_secrets_and_confirms_nothing(site):
    node = await site.node("s3").start(KEY, await site.invitation(for_servers=True), *APART)
    await site.rotate(SecretKind.GOSSIP_KEY)
    await node.reporter.report()
    assert (node.keys.cluster_secrets(), node.reporter.epoch) == (site.secrets, site.secrets.epoch)
    assert (confirmed(site, node), node.gossip_keys) == (0, ())


@pytest.mark.ci
@pytest.mark.parametrize(("state", "waits"), [("running", True), ("waiting", True), ("unknown", True), ("down", False), ("stopped", False)])
async def test_gossip_confirms_an_epoch_when_each_running_process_has_it(site, state, waits):
    node = await site.node("s3").start(KEY, await site.invitation(for_servers=True))
    catalog = NodeProcess(roles=["catalog"], state=state, keeps_secrets=True)
    reports = reporter_among(node, [catalog, NodeProcess(roles=["dns"], state="running")])
    await reports.report()
    assert confirmed(site, node) == (0 if waits else site.secrets.epoch)
    catalog.state, catalog.secrets_epoch = "running", site.secrets.epoch
    await reports.report()
    assert confirmed(site, node) == site.secrets.epoch


async def test_a_process_that_gossip_does_not_answer_goes_on_reporting(site):
    node = await site.node("s3").start(KEY, await site.invitation(for_servers=True), *APART)
    gossip = NodeProcess(roles=["gossip"], state="running")
    reports = reporter_among(node, [gossip])
    assert not await reports.step()
    gossip.state = "down"
    assert await reports.step()


@pytest.mark.ci
async def test_only_the_key_of_the_server_itself_gets_its_files_without_a_record_in_the_log(site):
    await site.server.reporter.report()
    own, other = site.server.keys.directory.key.read_bytes(), make_key()
    send = partial(send_request, f"127.0.0.1:{site.port}", client_context(authorities=site.secrets.authority), NAMES.server)

    def report(shown, signing):
        return send(partial(signed, Renew("unknown", public_part(shown).decode(), "", epoch=0, quiet=True), signing))

    assert (await report(own, own)).cluster_secrets == site.secrets
    for shown in (own, other):
        with pytest.raises(PermissionDenied):
            await report(shown, other)


@pytest.mark.ci
async def test_a_joining_node_stores_the_admission_ports(site):
    assert (await site.client("web")).keys.directory.read_credentials().issuers == (f"127.0.0.1:{site.port}",)


def test_the_role_local_is_not_missed_before_it_has_ever_run():
    for flags in ([KEY], []):
        own = own_process(loaded(*flags, "-node=s1", *BEGINS, "-roles=gossip").settings)
        relay = Relay(own, None, None, Identity("s1", "id", "dc1", server=True))
        assert "local" not in [each.name for each in relay.processes()]


@pytest.mark.ci
async def test_a_process_that_waited_with_a_wrong_key_reports_it_and_starts_with_the_right_one(site, caplog):
    first = await site.node("s3").start(KEY, await site.invitation(for_servers=True))
    site.world.gossip.change(member("s3", server=True))
    second, flags = site.node("apart"), ("-node=s3", await site.invitation(for_servers=True), *APART)
    waiting = asyncio.create_task(second.start("-node-key-file=other", *flags))
    await until(lambda: waiting.done() or "no server has admitted this node yet" in caplog.text)
    assert not waiting.done()
    await stop(waiting)
    await second.start(KEY, *flags)
    assert second.keys.public_key() == first.keys.public_key()
    assert second.keys.directory.read_credentials().token == first.keys.directory.read_credentials().token
    (reason,) = (each.reason for each in caplog.records if "no server has admitted" in each.message)
    assert "-node-key-file" in reason.partition("rostra node remove")[0]
