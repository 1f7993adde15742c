"""What a server takes from the log on etcd before it starts. The etcd is in memory, and the engine is real."""

import asyncio
import uuid
from random import Random

import pytest
from msgspec.structs import replace

from rostra.agent.admission.from_log import LogReader, ServerAssignment
from rostra.agent.admission.keys import with_new_authority
from rostra.agent.admission.startup import new_cluster_secrets
from rostra.catalog.core.snapshot import Saver
from rostra.catalog.driver.replay import replay
from rostra.common.admission.directory import NodeCredentials
from rostra.common.admission.invitation import Invite
from rostra.common.model.access import AdmitNode, BeginAccess, Membership, NodeIdentity, SetAccess, SetSecrets, Token
from rostra.common.model.admission import MAX_FORMER, ClusterSecrets, node_accessor
from rostra.common.model.catalog import Node, Registration
from rostra.common.model.changes import Command
from rostra.common.model.commands import encode_command
from rostra.consensus.etcd.snapshots import Snapshots
from rostra.consensus.etcd.startup_client import StartupClient
from rostra.errors import RostraError
from rostra.version import COMMAND_LEVEL
from tests.support.virtual_time import in_virtual_time

from ...consensus.etcd.link import Faults, Link
from ...consensus.etcd.servers import KEYS, Cluster

OURS, THEIRS = new_cluster_secrets("consul."), new_cluster_secrets("consul.")
INVITATION, NODE_ID = str(uuid.uuid4()), str(uuid.uuid4())


def visitor(cluster: Cluster, link: Link | None = None, first_index: int = 1) -> StartupClient:
    return StartupClient(link or Link(cluster.store, cluster.rng, cluster.faults), KEYS.prefix, first_index=first_index, rng=Random(1))


def invite(secrets: ClusterSecrets) -> Invite:
    return Invite((), secrets.fingerprints[0], INVITATION, True, 0, "dc1", "consul.")


async def start(cluster: Cluster, secrets: ClusterSecrets = OURS, name: str = "new", first_index: int = 1) -> ServerAssignment:
    reader = LogReader(visitor(cluster, first_index=first_index))
    return await reader.assignment_for(name, invite(secrets), initial_secrets=secrets)


async def write(cluster: Cluster, *commands: Command) -> None:
    """Through the server ``old``, which has a lease from then on."""
    if "old" not in cluster.servers:
        cluster.start("old", level=COMMAND_LEVEL, trailing=1)._tasks[1].cancel()  # its state machine takes only text
        await cluster.leader()
    for command in commands:
        encoded = encode_command(command, uuid.uuid4().bytes)
        await cluster.servers["old"].consensus.propose([encoded.data], level=encoded.level)


def member(name: str, *, is_server: bool) -> tuple[Command, ...]:
    record = Token(node_accessor(name), str(uuid.uuid4()), node_identities=(NodeIdentity(name, "dc1"),), membership=Membership(is_server))
    return AdmitNode(record, "", 0), Registration(Node(name, "10.0.0.1", NODE_ID))


def credentials(secrets: ClusterSecrets, cluster_id: str = "") -> NodeCredentials:
    known = {"fingerprint": secrets.fingerprints[0], "cluster_id": cluster_id}
    return NodeCredentials(node="new", datacenter="dc1", domain="consul.", is_server=True, token="own", **known)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(8))
@in_virtual_time
async def test_of_servers_that_start_together_with_two_files_only_those_of_one_file_start(seed: int) -> None:
    async with Cluster(seed, Faults(lost_request=0.1, lost_response=0.1, late=0.1)) as cluster:
        files = [OURS, THEIRS] * 3
        found = await asyncio.gather(*(start(cluster, each, first_index=1 + seed % 2 * 1000) for each in files), return_exceptions=True)
        await asyncio.sleep(30)  # the late transactions arrive
        winner = OURS if isinstance(found[0], ServerAssignment) else THEIRS
        for file, outcome in zip(files, found, strict=True):
            assert outcome.secrets == replace(winner, epoch=1) if file is winner else "another cluster" in str(outcome)
        assert len(cluster.batches()) == 2, "the first entry, and the secrets"


@in_virtual_time
async def test_an_empty_log_begins_with_an_exported_file_and_still_knows_the_first_one() -> None:
    exported = replace(with_new_authority(OURS), epoch=3, trusts_former=False)
    async with Cluster() as cluster:
        for file in (exported, exported, OURS):
            assert (await start(cluster, file)).secrets == replace(exported, epoch=4)


@pytest.mark.parametrize("has_snapshot", [False, True])
@in_virtual_time
async def test_the_first_file_gets_the_present_secrets_also_when_the_log_has_forgotten_its_authority(has_snapshot: bool) -> None:
    async with Cluster() as cluster:
        present = (await start(cluster)).secrets
        for number in range(MAX_FORMER + 1):
            if number == MAX_FORMER:
                assert (await start(cluster)).secrets == present
                if has_snapshot:
                    await save_snapshot(cluster)
            present = replace(with_new_authority(present), epoch=present.epoch + 1)
            await write(cluster, SetSecrets(present))
        with pytest.raises(RostraError, match="another cluster"):
            await start(cluster)
        await write(cluster, SetAccess(Token(str(uuid.uuid4()), INVITATION), create=True))
        assert (await start(cluster)).secrets == present


async def save_snapshot(cluster: Cluster) -> None:
    reader, old = visitor(cluster), cluster.servers["old"]
    following = asyncio.create_task(reader.run())
    state = (await replay(reader.read(1))).state
    following.cancel()

    async def chunks():
        for piece in Saver(state).pieces():
            yield piece

    await Snapshots(old.state, old.link, trailing=1, compact=False).save(state.applied_index, chunks())
    assert 2 not in cluster.batches()


@in_virtual_time
async def test_the_log_of_an_open_cluster_is_refused_and_stays_as_it_is() -> None:
    async with Cluster() as cluster:
        await write(cluster, Registration(Node("web", "10.0.0.1")))
        before = cluster.last_index
        for attempt in (start(cluster), LogReader(visitor(cluster)).check(credentials(OURS))):
            with pytest.raises(RostraError, match="was not created with rostra init"):
                await attempt
        assert cluster.last_index == before


@in_virtual_time
async def test_a_server_whose_cluster_has_begun_creates_no_log() -> None:
    async with Cluster() as cluster:
        with pytest.raises(RostraError, match="etcd has no log at /rostra/dc1/"):
            await LogReader(visitor(cluster)).assignment_for("new", invite(OURS), initial_secrets=None)
        await LogReader(visitor(cluster)).check(credentials(OURS))
        assert not cluster.store.keys


@in_virtual_time
async def test_a_name_and_its_node_id_pass_on_when_the_lease_has_ended() -> None:
    async with Cluster() as cluster:
        assert (await start(cluster, name="old")).node_id == ""
        await write(cluster, *member("old", is_server=True))
        heir = asyncio.create_task(start(cluster, name="OLD"))
        await asyncio.sleep(60)
        assert not heir.done()
        await cluster.stop("old", kill=True)
        await asyncio.sleep(5)
        await visitor(cluster).cluster_id(1)  # this etcd ends leases only when it is asked something
        assert (await asyncio.wait_for(heir, 10)).node_id == NODE_ID


@in_virtual_time
async def test_a_server_takes_the_name_of_no_client_and_no_external_node() -> None:
    async with Cluster() as cluster:
        await start(cluster)
        await write(cluster, *member("web", is_server=False), Registration(Node("printer", "10.0.0.2")))
        for name, problem in (("web", "a client agent already uses the name"), ("printer", "deregister that node")):
            with pytest.raises(RostraError, match=problem):
                await start(cluster, name=name)


@in_virtual_time
async def test_a_new_server_waits_for_etcd_and_an_admitted_one_does_not() -> None:
    async with Cluster() as cluster:
        assignment, link = await start(cluster), Link(cluster.store, cluster.rng)
        link.cut = True
        await LogReader(visitor(cluster, link)).check(credentials(THEIRS))
        waiting = asyncio.create_task(LogReader(visitor(cluster, link)).assignment_for("new", invite(OURS), initial_secrets=OURS))
        await asyncio.sleep(60)
        assert not waiting.done()
        link.cut = False
        assert await asyncio.wait_for(waiting, 60) == assignment


@in_virtual_time
async def test_an_admitted_server_reads_only_a_log_that_it_has_not_seen_and_refuses_that_of_another_cluster() -> None:
    async with Cluster() as cluster:
        assignment, link = await start(cluster), Link(cluster.store, cluster.rng)
        await LogReader(visitor(cluster, link)).check(credentials(OURS, assignment.cluster_id))
        assert link.transactions == 0
        await LogReader(visitor(cluster)).check(credentials(OURS, "before a restore of etcd"))
        with pytest.raises(RostraError, match="another cluster"):
            await LogReader(visitor(cluster)).check(credentials(THEIRS, "its own"))


@in_virtual_time
async def test_a_backup_needs_an_empty_log_or_one_that_an_interrupted_start_has_left() -> None:
    async with Cluster() as cluster:
        saved = replace(OURS, epoch=7)
        for _ in range(2):
            await LogReader(visitor(cluster)).initialize_with(saved)
        assert (await start(cluster)).secrets.epoch == 8
        with pytest.raises(RostraError, match="a cluster already exists"):
            await LogReader(visitor(cluster)).initialize_with(THEIRS)
        await write(cluster, BeginAccess(Token(str(uuid.uuid4()), str(uuid.uuid4()))))
        with pytest.raises(RostraError, match="a cluster already exists"):
            await LogReader(visitor(cluster)).initialize_with(saved)
