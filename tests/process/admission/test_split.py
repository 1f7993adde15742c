"""Secure servers on several hosts: rotations, lost directories, backups and replacement."""

import json
import shutil
import signal

import grpc
import pytest

from rostra.v1 import consensus_pb2, consensus_pb2_grpc, gossip_pb2, gossip_pb2_grpc
from tests.process.admission.fenced_store import Store
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.support.ports import free_port
from tests.support.sizes import sized
from tests.support.waiting import eventually

from .split_servers import SecureSplit, init, load_token, secrets_of


def records(host):
    return {each["Node"]: each["State"] for each in host.api.get("/v1/acl/nodes").json()}


def have_same_secrets(*hosts):
    return all(secrets_of(each) == secrets_of(hosts[0]) for each in hosts)


def codes_at_role_listeners(server, caller):
    """How consensus answers ``Attach`` and gossip ``SetTags``, with the certificate of ``caller``."""
    files = [(caller.data / "admission" / name).read_bytes() for name in ("authority.pem", "node-key.pem", "node.pem")]

    def code(host, call):
        name = [("grpc.ssl_target_name_override", "server.dc1.consul")]
        with grpc.secure_channel(f"{host.host}:{server.port}", grpc.ssl_channel_credentials(*files), name) as channel:
            try:
                call(channel)
            except grpc.RpcError as error:
                return error.code()
        return grpc.StatusCode.OK

    def attach(channel):
        next(consensus_pb2_grpc.ConsensusServiceStub(channel).Attach(iter([consensus_pb2.AttachRequest()]), timeout=SOON_S), None)

    def set_tags(channel):
        gossip_pb2_grpc.GossipServiceStub(channel).SetTags(gossip_pb2.SetTagsRequest(), timeout=SOON_S)

    return {code(server.consensus, attach), code(server.front, set_tags)}


@pytest.mark.timeout(600)
def test_a_sole_server_outlives_rotations_lost_directories_and_the_loss_of_all_hosts(tmp_path):
    with site_in(tmp_path) as site:
        server = SecureSplit(site, "s1")
        file = init(site, server.catalog)
        front = server.start(file, "-bootstrap-expect=1").front.serves()
        assert front.api.put("/v1/kv/kept", "value").is_success

        # These could never become a part of the server.
        listener = f"-gossip={front.host}:{server.port}"
        without_key = site.machine("s1").start(file, listener, roles=["local"])
        intruding = site.machine("s1")
        intruding.data = server.consensus.data
        intruding.start(*server.flags, listener, roles=["local"])
        assert "-node-key-file" in without_key.refusal()
        assert "give each process its own -data-dir" in intruding.refusal()

        # The client knows the admission port only from node.json, and misses both changes.
        client = site.machine("web").start(f"-invite={front.invite()}").serves().stop(signal.SIGTERM)
        before = secrets_of(front)
        front.cli("rotate", "all", "-keep=s1", "-keep=web", "-yes", str(tmp_path / "secrets"))
        load_token(site)
        assert have_same_secrets(*server.hosts), "the rotation has waited for each process"
        assert all(secrets_of(front)[field] != before[field] for field in ("AuthorityKey", "GossipKeys"))
        client.start().serves()

        # Gossip returns with the revoked file. The catalog has nobody to ask.
        front.destroy()
        server.start_on(front).serves()
        server.catalog.destroy()
        server.start_on(server.catalog).processes[-1].wait_for_line("copy the directory admission", SOON_S)
        server.catalog.destroy()
        shutil.copytree(server.consensus.data / "admission", server.catalog.data / "admission")
        server.start_on(server.catalog)
        eventually(lambda: records(front.serves()) == {"s1": "alive", "web": "alive"}, SOON_S)

        backup = eventually(lambda: max((server.catalog.data / "backups").rglob("*.age")), SOON_S).rename(tmp_path / "backup")
        store = Store()
        store.is_written_by_many(front, site.token)
        for host in server.hosts:
            host.destroy()
        server.start(f"-init-from={backup}", f"-backup-key-file={tmp_path}/secrets/backup.key")
        site.token = server.catalog.admin_token
        assert front.serves().api.get("/v1/kv/kept?raw").json() == "value"
        assert [(each.data / "admin.env").exists() for each in server.hosts] == [False, False, True]
        assert [copy for each in server.hosts for copy in each.data.rglob("init-from.*")] == []
        store.accepts_next_holders(front, site.token)
        client.serves()


@pytest.mark.timeout(600)
def test_a_server_among_three_catches_up_returns_without_its_directories_and_is_replaced(tmp_path):
    with site_in(tmp_path, "-retry-interval=1s") as site:
        one, two, server = site.machine("s1"), site.machine("s2"), SecureSplit(site, "s3")
        join = f"-retry-join={one.host}"
        line = (init(site, one, two, server.catalog), "-bootstrap-expect=3", join)
        for each in (one, two, server):
            each.start(*line)
        one.serves()
        server.front.serves()
        assert codes_at_role_listeners(server, one) == {grpc.StatusCode.PERMISSION_DENIED}
        assert not codes_at_role_listeners(server, server.catalog) & {grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.UNAVAILABLE}

        # Both miss a change of the CA. The catalog also lacks the file with which it could start without gossip.
        for host in (server.catalog, server.consensus):
            host.stop(signal.SIGTERM)
        (server.catalog.data / "catalog.identity").unlink()
        assert "The newest backup contains the current" in one.serves().cli("rotate", "authority")
        for host in (server.catalog, server.consensus):
            server.start_on(host)
        server.front.serves()
        eventually(lambda: have_same_secrets(one, *server.hosts), 60, "both have caught up")  # the gateway serves without them

        for invitation in one.api.get("/v1/acl/invitations").json():
            one.cli("invite", "revoke", invitation["ID"])
        for lost in sized([server.hosts], full=[*([each] for each in server.hosts), server.hosts]):
            for host in lost:
                host.destroy()
            for host in lost:
                server.start_on(host)
            server.front.serves()
            assert have_same_secrets(one, *server.hosts)
            eventually(lambda: one.api.get("/v1/operator/autopilot/health").json()["FailureTolerance"] == 1, SOON_S)

        # After its removal, the key admits nothing. The three new processes share one use of an invitation.
        one.cli("node", "remove", "s3")
        assert not any(secrets_of(each)["GossipKeys"] == secrets_of(one)["GossipKeys"] for each in server.hosts)
        for host in server.hosts:
            host.destroy()
        assert "was revoked" in server.start_on(server.catalog).refusal()
        new = SecureSplit(site, "s3").start(f"-invite={one.invite(Server=True, Uses=1)}")
        new.front.serves()
        eventually(lambda: one.voters() == {"s1", "s2", "s3"} and set(records(one).values()) == {"alive"}, SOON_S)
        assert len({json.loads((each.data / "admission" / "node.json").read_text())["token"] for each in new.hosts}) == 1


def test_roles_that_share_a_directory_need_no_key_file_and_start_in_any_order(tmp_path):
    with site_in(tmp_path) as site:
        server = site.machine("s1")
        file, listener = init(site, server), f"{server.host}:{free_port()}"
        server.start(file, f"-gossip={listener}", "-roles=local,dns,gateway").processes[0].wait_for_line(
            "waiting for the gossip process", SOON_S
        )
        server.start(file, "-bootstrap-expect=1", f"-grpc-addr={listener}", "-roles=gossip,consensus,catalog").serves()
