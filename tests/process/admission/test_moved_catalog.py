"""Replicas and clients of a secure split server whose catalog has moved."""

import grpc
import pytest
from msgspec.structs import replace

from rostra.common.admission.invitation import read_invitation
from rostra.v1 import gossip_pb2, gossip_pb2_grpc
from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in

from .replicas import serves, start_replica
from .split_servers import SecureSplit, load_token

pytestmark = [pytest.mark.process, pytest.mark.timeout(400)]


def with_only_ip_addresses(text, name):
    """Returns the flag for the invitation as version 0.6 makes it."""
    invite = read_invitation(text)
    address, last = invite.addresses
    assert last == name
    return f"-invite={replace(invite, addresses=(address,)).text}"


def assert_reads_only_members(replica, listener):
    files = [next(replica.data.rglob(name)).read_bytes() for name in ("authority.pem", "node-key.pem", "node.pem")]
    options = [("grpc.ssl_target_name_override", "server.dc1.consul"), ("grpc.enable_http_proxy", 0)]
    with grpc.secure_channel(listener, grpc.ssl_channel_credentials(*files), options) as channel:
        gossip = gossip_pb2_grpc.GossipServiceStub(channel)
        assert gossip.ListMembers(gossip_pb2.ListMembersRequest(), timeout=SOON_S).members
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            gossip.GetStatus(gossip_pb2.GetStatusRequest(), timeout=SOON_S)
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            next(gossip.WatchUserEvents(gossip_pb2.WatchUserEventsRequest(), timeout=SOON_S))


def test_old_invitations_find_a_moved_catalog_and_a_replica_reads_no_events(tmp_path):
    with site_in(tmp_path) as site:
        server, name = SecureSplit(site, "s1"), f"localhost:{site.admission_port}"
        server.front.cli("init", f"-servers={name}", str(tmp_path / "secrets"))
        load_token(site)
        front = server.start(f"-init-from={tmp_path}/secrets/cluster.json", "-bootstrap-expect=1").front.serves()
        for_replicas = with_only_ip_addresses(front.invite(Edge=True, TTL="never"), name)
        for_clients = with_only_ip_addresses(front.invite(TTL="never"), name)

        for host in server.hosts:
            host.kill()
        server.catalog.host = site.machine("spare").host
        for host in server.hosts:
            server.start_on(host)

        replica = start_replica(site, "replica", server.consensus, for_replicas)
        site.machine("web").start(for_clients, f"-retry-join={front.host}").serves()
        serves(replica, front)
        assert_reads_only_members(replica, f"{front.host}:{server.port}")
