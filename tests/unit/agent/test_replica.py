"""The settings, the directory and the lookups of a replica."""

import asyncio
import re
import socket

import pytest

from rostra.agent.replica.directory import temporary_directory
from rostra.agent.replica.servers import ServersOfReplica
from rostra.common.model.identity import Identity
from rostra.config import load
from rostra.errors import ConfigError, NotServed, RostraError
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize(
    ("flags", "variables"),
    [
        (["-servers=a,[::1]:9"], {}),
        (["-servers=a", "-servers=[::1]:9"], {}),
        (['-hcl=servers = ["a", "[::1]:9"]'], {}),
        ([], {"ROSTRA_SERVERS": "a, [::1]:9"}),
    ],
)
def test_servers_is_a_flag_a_key_and_a_variable(flags, variables):
    assert load(flags, variables, role="dns").settings.roles.servers == ("a", "[::1]:9")


@pytest.mark.parametrize(
    "flag",
    ["-server", "-init", "-retry-join=a", "-gossip=a:1", "-catalog=a:1", "-local=a:1", "-grpc-addr=127.0.0.1:1", "-servers=a:0"],
)
def test_a_flag_that_cannot_work_is_named(flag):
    with pytest.raises(ConfigError) as raised:
        load(["-servers=a", flag], {}, role="gateway")
    assert [problem.partition(":")[0] for problem in raised.value.problems] == [flag.partition("=")[0]]


@pytest.mark.parametrize(("role", "flags"), [(None, []), (None, ["-roles=dns,local"]), ("catalog", []), ("dns", ["-dev"])])
def test_only_dns_and_the_gateway_can_be_replicas(role, flags):
    with pytest.raises(ConfigError, match="-servers: servers is only valid for rostra dns"):
        load(["-servers=a", *flags], {}, role=role)


def test_its_name_is_one_label_that_a_reload_keeps():
    (name,) = {load(["-servers=a", f"-node={'a_' * 40}.example"], {}, role="dns").settings.identity.node_name for _ in range(2)}
    assert re.fullmatch("(a-){27}[0-9a-f]{8}", name)


def test_its_directory_is_private_and_only_those_of_dead_replicas_are_removed(tmp_path):
    living, dead, new = (tmp_path / f"rostra-replica-0000000{number}" for number in range(3))
    other = tmp_path / "rostra-replica-notes"
    with temporary_directory(living):
        for directory in (living, dead, other):
            (directory / "admission").mkdir(parents=True)
        with temporary_directory(new):
            assert new.stat().st_mode & 0o777 == 0o700
            assert set(tmp_path.iterdir()) == {living, new, other}
    assert list(tmp_path.iterdir()) == [other]


def test_a_directory_that_cannot_be_made_names_the_flag(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(RostraError, match="-data-dir or TMPDIR"), temporary_directory(tmp_path / "file" / "rostra-replica-00000000"):
        pass


class Surroundings:
    """A resolver that knows ``hosts`` for the name ``servers`` and hangs for any other, and servers whose gossip is down."""

    def __init__(self):
        self.hosts = []
        self.is_served = False

    async def getaddrinfo(self, name, port, **_):
        if name != "servers":
            await asyncio.Event().wait()
        if not self.hosts:
            raise socket.gaierror(-2, "Name or service not known")
        return [(0, 0, 0, "", (host, port)) for host in self.hosts]

    async def watch_members(self):
        raise RostraError("gossip is down")
        yield

    def connect(self, address):
        return address


@in_virtual_time
async def test_a_name_is_resolved_again_to_all_addresses_while_no_server_answers():
    world = Surroundings()
    asyncio.get_running_loop().getaddrinfo = world.getaddrinfo
    servers = ServersOfReplica(world, Identity("edge", "", "dc1"), world, ["hangs", "servers"], 8300, lambda: world.is_served)

    async def after(*hosts):
        world.hosts = hosts
        await asyncio.sleep(3)
        return [each.address for each in servers.candidates()]

    await servers.start()
    running = asyncio.create_task(servers.run())
    assert "cannot resolve servers" in servers.searched_addresses()[1]
    assert await after("127.0.0.2", "::1") == ["127.0.0.2:8300", "[::1]:8300"]
    former = servers.candidates()[0]
    former.check_cluster("11111111")
    assert await after("127.0.0.3") == ["127.0.0.3:8300"]
    assert await after() == ["127.0.0.3:8300"]
    with pytest.raises(NotServed, match="belongs to cluster 22222222"):
        former.check_cluster("22222222")
    world.is_served = True
    assert await after("127.0.0.4") == ["127.0.0.3:8300"]
    running.cancel()
