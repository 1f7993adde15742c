"""Calls to a real etcd cluster while its members fail."""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path

import grpc
import pytest

from rostra.common.rpc.channels import connect_outside
from rostra.consensus.etcd import methods
from rostra.consensus.etcd.failures import Compacted, Declined, Forbidden, OutOfSpace
from rostra.consensus.etcd.login import Login
from rostra.consensus.etcd.members import FAILOVER_S, Members
from rostra.errors import NoLeader, Unavailable, UnknownOutcome
from rostra.etcd.wire_pb2 import PutRequest, RangeRequest, WatchCreateRequest
from tests.support.pressure import stretched
from tests.support.virtual_time import pending_for, stopped_clock

from ..harness.etcd import NETWORK, Etcd, Files, Member, started
from ..tls.pki import Pki

pytestmark = [pytest.mark.process, pytest.mark.interop("etcd", "etcdctl", "etcdutl")]

KEY = b"/rostra/dc1/key"
READ = RangeRequest(key=KEY)


@pytest.fixture(scope="module")
def shared_etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    with started(Etcd(tmp_path_factory.mktemp("etcd"))) as cluster:
        yield cluster


@pytest.fixture
def etcd(shared_etcd: Etcd) -> Etcd:
    """The previous test may have caused an election."""
    shared_etcd.wait_until_healthy()
    return shared_etcd


def member_in_use(etcd: Etcd, members: Members) -> Member:
    """It is not the first member if that one was slow to respond."""
    return etcd.members[etcd.endpoints.index(members.current)]


@asynccontextmanager
async def members_of(
    etcd: Etcd, login: Login | None = None, files: Files | None = None, endpoints: Sequence[str] = ()
) -> AsyncGenerator[Members]:
    connect = connect_outside
    if files is not None:
        credentials = grpc.ssl_channel_credentials(files.ca.read_bytes(), files.key.read_bytes(), files.cert.read_bytes())
        connect = partial(connect_outside, credentials=credentials)
    members = Members(endpoints or etcd.endpoints, connect, login)
    try:
        yield members
    finally:
        await members.close()


async def test_transactions_leases_and_watches(etcd: Etcd) -> None:
    async with members_of(etcd) as members:
        lease = await members.lease_grant(5)
        request = methods.transaction([methods.is_missing(KEY)], [methods.put(KEY, b"1", lease=lease)], [methods.get(KEY)])
        first, second = await members.txn(request), await members.txn(request)
        assert first.succeeded
        assert not second.succeeded
        assert second.responses[0].response_range.kvs[0].value == b"1"
        assert await members.lease_keep_alive(lease) == 5
        since = first.header.revision
        async with members.watch(WatchCreateRequest(key=KEY, start_revision=since)) as watch:
            assert (await watch.read()).created
            assert [event.kv.value for event in (await watch.read()).events] == [b"1"]
            await members.lease_revoke(lease)
            assert [event.type for event in (await watch.read()).events] == [1]
        assert await members.lease_keep_alive(lease) == 0
        with pytest.raises(Declined, match="lease not found"):
            await members.lease_revoke(lease)


async def test_a_member_that_hangs_delays_one_call_by_the_time_to_move_on_and_breaks_its_watches(etcd: Etcd) -> None:
    """A follower hangs. During an election no member responds, so the call could come back to the one that hangs."""
    leader = etcd.wait_for_leader()
    followers_first = sorted(etcd.endpoints, key=lambda endpoint: endpoint == leader.client)
    async with members_of(etcd, endpoints=followers_first) as members:
        await members.range(READ)
        async with members.watch(WatchCreateRequest(key=KEY)) as watch:
            await watch.read()
            hanging = member_in_use(etcd, members)
            hanging.pause()
            try:
                await pending_for(0.9 * FAILOVER_S, members.range(READ))
                assert members.current != hanging.client
                with pytest.raises(Unavailable):
                    await watch.read()
                with stopped_clock():
                    await members.range(READ)
            finally:
                hanging.resume()


async def test_a_member_that_was_killed_is_left_at_once(etcd: Etcd) -> None:
    async with members_of(etcd) as members:
        await members.range(READ)
        killed = member_in_use(etcd, members)
        killed.kill()
        try:
            with pytest.raises(Unavailable):
                await first_changes(members, KEY)
            with pytest.raises(Unavailable):  # gRPC raises another error when it knows of the broken connection before
                await first_changes(members, KEY)
            await members.put(PutRequest(key=KEY, value=b"2"))
            assert members.current != killed.client
        finally:
            etcd.start()


async def test_without_a_majority_a_read_has_no_leader_and_the_outcome_of_a_write_is_unknown(etcd: Etcd) -> None:
    async with members_of(etcd) as members:
        await members.range(READ)
        for member in etcd.members[1:]:
            member.pause()
        try:
            read, write = await asyncio.gather(
                members.range(READ, within_s=1.5), members.put(PutRequest(key=KEY, value=b"3"), within_s=1.5), return_exceptions=True
            )
            assert isinstance(read, NoLeader)
            assert isinstance(write, UnknownOutcome)
        finally:
            for member in etcd.members[1:]:
                member.resume()
        assert (await members.range(READ)).header.revision


async def test_a_watch_ends_when_its_member_loses_the_others(etcd: Etcd) -> None:
    async with members_of(etcd) as members, members.watch(WatchCreateRequest(key=KEY)) as watch:
        await watch.read()
        for member in etcd.members[1:]:
            member.pause()
        try:
            async with asyncio.timeout(stretched(5.0)):
                with pytest.raises(Unavailable, match="no leader"):
                    await watch.read()
        finally:
            for member in etcd.members[1:]:
                member.resume()


async def test_nothing_was_done_if_no_member_can_be_reached() -> None:
    """If the time is over while gRPC connects, it does not say whether it has sent the request. So a write is tried several times."""
    members = Members(["127.39.0.9:1", "127.39.0.9:2"], connect_outside)

    async def write() -> None:
        for _ in range(20):
            with suppress(UnknownOutcome):
                await members.put(PutRequest(key=KEY), within_s=0.3)

    with pytest.raises(NoLeader, match=r"127\.39\.0\.9"):
        await write()
    await members.close()


async def test_a_watch_on_forgotten_changes_says_where_history_begins(etcd: Etcd) -> None:
    async with members_of(etcd) as members:
        for value in (b"a", b"b"):
            revision = (await members.put(PutRequest(key=KEY, value=value))).header.revision
        await members.compact(revision)
        with pytest.raises(Compacted):
            await members.compact(revision)
        with pytest.raises(Compacted) as caught:
            await first_changes(members, KEY)
        assert caught.value.revision == revision


async def test_users_and_tokens_that_are_no_longer_valid(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 1)) as etcd:
        async with (
            members_of(etcd, Login("rostra", "word")) as members,
            members_of(etcd) as nobody,
            members_of(etcd, Login("rostra")) as liar,
        ):
            await members.put(PutRequest(key=KEY, value=b"before"))
            etcd.switch_auth_on("/rostra/", "rostra", "word")
            await members.put(PutRequest(key=KEY, value=b"after"))
            for refused in (members.put(PutRequest(key=b"/other")), nobody.range(READ), liar.range(READ)):
                with pytest.raises(Forbidden):
                    await refused
            with pytest.raises(Forbidden):
                await first_changes(members, b"/other")
            etcd.members[0].kill()
            etcd.start()
            etcd.ctl("user", "delete", "rostra")  # ends its tokens, which a restart may have replayed from the log
            etcd.ctl("user", "add", "rostra:word")
            etcd.ctl("user", "grant-role", "rostra", "rostra")
            with pytest.raises(Unavailable) as caught:
                await first_changes(members, KEY)
            assert not isinstance(caught.value, Declined)
            assert (await members.range(READ)).kvs[0].value == b"after"
            lease = await members.lease_grant(5)
            assert await members.lease_keep_alive(lease) == 5


async def first_changes(members: Members, key: bytes) -> None:
    async with members.watch(WatchCreateRequest(key=key, start_revision=1)) as watch:
        while not (await watch.read()).events:
            pass


async def test_tls_while_a_member_is_away(tmp_path: Path) -> None:
    pki = Pki(tmp_path)
    files = Files(pki.ca_file, *pki.make("server", *(f"-additional-ipaddress={NETWORK}.{number}" for number in (1, 2, 3))))
    with started(Etcd(tmp_path, files=files)) as etcd:
        async with members_of(etcd, files=files) as members, members_of(etcd) as plain:
            await members.put(PutRequest(key=KEY, value=b"1"))
            etcd.members[0].kill()
            assert (await members.range(READ)).kvs[0].value == b"1"
            with pytest.raises(NoLeader):
                await plain.range(READ, within_s=0.5)
        async with members_of(etcd, files=files) as members:  # its first connection is to the one that is away
            assert (await members.range(READ)).kvs[0].value == b"1"


async def test_a_full_database_takes_no_writes_and_no_leases_but_reads_and_deletions(tmp_path: Path) -> None:
    with started(Etcd(tmp_path, 1, quota_bytes=8 << 20)) as etcd:
        async with members_of(etcd) as members:
            lease = await members.lease_grant(60)
            etcd.fill()
            for refused in (members.put(PutRequest(key=KEY)), members.lease_grant(5)):
                with pytest.raises(OutOfSpace):
                    await refused
            await members.range(READ)
            await members.txn(methods.transaction([], [methods.delete(KEY)]))
            assert await members.lease_keep_alive(lease) == 60
            assert "NOSPACE" in (await members.status(members.current)).errors[0]
            etcd.make_space()
            await members.put(PutRequest(key=KEY))
