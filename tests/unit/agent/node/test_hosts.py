"""The tags with the hosts of a split server."""

import asyncio
import uuid
from contextlib import asynccontextmanager

import pytest

from rostra.agent.compose.gossip import gossip_tags
from rostra.agent.node.hosts import Host, Hosts
from rostra.agent.node.link import Link
from rostra.agent.node.relay import Relay
from rostra.common.backup.schedule import TAG, BackupReport
from rostra.common.model.admission import issuer_of
from rostra.common.model.identity import Identity
from rostra.common.model.members import Member, MemberStatus
from rostra.common.model.servers import server_address
from rostra.common.model.troubles import KINDS, troubles_in
from rostra.common.rpc.handlers import Handlers
from rostra.common.rpc.inprocess import InProcessChannel
from rostra.common.telemetry import troubles
from rostra.config import load
from rostra.gossip.wire.tags import encode_tags
from rostra.v1.processes_pb2 import NodeProcess
from rostra.v1.processes_pb2_grpc import add_ProcessServiceServicer_to_server
from tests.support.builders import own_process
from tests.support.virtual_time import in_virtual_time
from tests.support.waiting import until

NODE = Identity("s1", str(uuid.UUID(int=1)), "europe-west-1", "10.0.0.1", "192.0.2.1", server=True)
LONGEST = {"consensus": "fd12:3456:789a:bcde:f012:3456:789a:bcd2", "catalog": "fd12:3456:789a:bcde:f012:3456:789a:bcd3"}


def member(tags):
    return Member("s1", NODE.address, 8301, {"port": "8300", "admit": "8303:ca", **tags}, MemberStatus.ALIVE, 1)


@pytest.mark.parametrize(
    ("state", "lan", "wan", "tags"),
    [
        ("running", "10.0.0.2", "", ["10.0.0.2", "10.0.0.2"]),
        ("waiting", "10.0.0.2", "192.0.2.2", ["10.0.0.2", "192.0.2.2"]),
        ("running", "10.0.0.2", "192.0.2.1", ["10.0.0.2", None]),
        ("running", "fd00:0:0::2", "", ["fd00::2", "fd00::2"]),
        ("running", "10.0.0.1", "", [None, None]),
        ("running", "", "", [None, None]),
        ("running", "0.0.0.0", "", [None, None]),
        ("down", "", "", ["10.0.0.9", "192.0.2.9"]),
    ],
)
def test_a_pool_has_the_host_of_the_running_process_if_it_differs(state, lan, wan, tags):
    hosts = Hosts(NODE, ["consensus"], {"consensus": Host("10.0.0.9", "192.0.2.9")})
    hosts.follow([NodeProcess(roles=["consensus"], state=state, advertise_address=lan, advertise_wan_address=wan)])
    assert [hosts.tags(pool).get("rpc_host") for pool in ("lan", "wan")] == tags


@pytest.mark.parametrize("text", ["", "unix", "unix:/run/a.sock", "example.com", "::", "\udcff"])
def test_a_tag_without_an_ip_address_is_ignored(text):
    server = member({"rpc_host": text, "admit_host": text})
    assert (server_address(server), issuer_of(server).address) == ("10.0.0.1:8300", "10.0.0.1:8303")


def settings(role, *flags):
    return load(["-data-dir=data", "-bind=127.0.0.1", "-server", "-bootstrap-expect=3", *flags], {}, role=role).settings


class SecureServer:
    """The gossip of a secure server with sealed backups. The real encoder decides what fits."""

    def __init__(self):
        backups = BackupReport(86_400, 2_000_000_000, is_failing=True, cannot_delete=True, mark="f" * 12, sealed_to="age1" + "q" * 58)
        secure = {"admit": "8303:" + "f" * 16, "acls": "1", "epoch": "1000", "cluster": "f" * 8, "seal": "q" * 8, TAG: backups.tag_value}
        self.tags = gossip_tags(settings("gossip"), NODE) | secure | {"was": "f" * 8}

    async def set_tags(self, tags, remove, pool):
        wanted = {name: value for name, value in self.tags.items() if name not in remove} | tags
        encode_tags(wanted)
        self.tags = wanted


@asynccontextmanager
async def split_server():
    def own(role, *flags):
        return own_process(settings(role, *flags))

    gossip, handlers = SecureServer(), Handlers()
    relay = Relay(own("gossip"), gossip, None, NODE, admits=True)
    handlers.add(add_ProcessServiceServicer_to_server, relay)
    relaying = asyncio.create_task(relay.run())
    links = {role: Link(own(role, f"-advertise={host}"), InProcessChannel(handlers)) for role, host in LONGEST.items()}
    try:
        for link in links.values():
            await link.start()
        yield gossip, links
    finally:
        for link in links.values():
            await link.stop()
        relaying.cancel()
        troubles.forget_all()


@in_virtual_time
async def test_two_ipv6_hosts_leave_room_for_lost_roles_and_a_critical_trouble():
    async with split_server() as (gossip, links):
        for kind in KINDS:
            troubles.report(kind, "")
        for link in links.values():
            await link.stop()
        await until(lambda: gossip.tags.get("down") == "catalog,consensus")
        assert {KINDS[each.kind].is_critical for each in troubles_in(gossip.tags)} == {True}
        assert server_address(member(gossip.tags)) == f"[{LONGEST['consensus']}]:8300"
        assert issuer_of(member(gossip.tags)).address == f"[{LONGEST['catalog']}]:8303"
