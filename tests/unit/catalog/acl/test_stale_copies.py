"""A secondary datacenter knows how old its copies of tokens are, and says so when they are stale."""

import asyncio

import pytest
from grpc import aio

from rostra.catalog.acl.copy_age import FIRST_PROOF_GRACE_S, PROOF_VALIDITY_S, CopyAge
from rostra.catalog.acl.replica import AGE_CHECK_INTERVAL_S, TROUBLE
from rostra.common.rpc.caller import acting_for
from rostra.common.rpc.status import error_from_rpc
from rostra.common.telemetry import troubles
from rostra.errors import NoLeader, PermissionDenied, Unavailable
from rostra.v1.acl_replication_pb2 import WatchAclRecordsRequest
from rostra.v1.acl_replication_pb2_grpc import AclReplicationServiceStub
from tests.support.virtual_time import in_virtual_time

from ..conftest import stop
from ..two_datacenters import COPYING, OTHER, two_datacenters

CAUSES = {
    "the replication token is deleted": lambda both: both.delete(COPYING),
    "the link is cut": lambda both: [server.hang() for server in both.east],
    "the primary datacenter has no leader": lambda both: [server.lose_leader() for server in both.east],
    "its log hangs": lambda both: [server.lose_log() for server in both.east],
    "the log here takes no writes": lambda both: (both.west[0].lose_log(), both.delete(OTHER)),
}


def trouble_of(server):
    return troubles._active.get((TROUBLE, server.role.replica))


async def never(condition, seconds) -> None:
    for _ in range(round(seconds * 4)):
        assert not condition()
        await asyncio.sleep(0.25)


@pytest.mark.ci
@in_virtual_time
async def test_an_idle_datacenter_and_a_new_leader_have_no_trouble() -> None:
    async with two_datacenters(east=1, west=2) as both:
        await never(lambda: any(map(trouble_of, both.west)), 2 * PROOF_VALIDITY_S)
        both.west[0].consensus.lead(2)
        both.west.reverse()
        both.west[0].consensus.lead(2, here=True)
        await never(lambda: any(map(trouble_of, both.west)), 2 * PROOF_VALIDITY_S)


@pytest.mark.ci
@pytest.mark.parametrize("cause", CAUSES)
@in_virtual_time
async def test_every_server_reports_stale_copies_whatever_the_cause(cause) -> None:
    async with two_datacenters(east=1, west=2) as both:
        leader = both.west[0]
        await asyncio.sleep(1.0)
        CAUSES[cause](both)
        last = leader.role.replica.status.last_success_ns
        await asyncio.sleep(PROOF_VALIDITY_S + AGE_CHECK_INTERVAL_S)
        assert leader.role.replica.status.last_success_ns == last
        assert all("east last confirmed them at" in trouble_of(server).details for server in both.west)

        both.copying_secret = "root"
        for server in (*both.east, leader):
            server.recover()
        await leader.until(lambda: not any(map(trouble_of, both.west)), 15.0)


@pytest.mark.ci
@in_virtual_time
async def test_the_trouble_and_the_last_success_outlast_a_leader_and_a_restart() -> None:
    async with two_datacenters(east=1, west=2) as both:
        old, new = both.west
        await asyncio.sleep(AGE_CHECK_INTERVAL_S + 1.0)
        both.delete(COPYING)
        await asyncio.sleep(PROOF_VALIDITY_S + AGE_CHECK_INTERVAL_S)
        assert "ACL not found" in trouble_of(new).details
        old.consensus.lead(2)
        both.west.reverse()
        new.consensus.lead(2, here=True)
        await never(lambda: not all(map(trouble_of, both.west)), PROOF_VALIDITY_S)
        assert new.role.replica.status.last_success_ns == old.role.replica.status.last_success_ns != 0

        await stop(new.task)
        new.handlers.methods = {path: each for path, each in new.handlers.methods.items() if "Gossip" in path or "Consensus" in path}
        await new.begin()
        await new.until(lambda: trouble_of(new), 1.0)
        assert "since this server started" in trouble_of(new).details


@pytest.mark.ci
def test_a_server_that_has_just_started_waits_for_a_proof_only_briefly_and_not_after_a_failure() -> None:
    age = CopyAge(100.0)
    assert (age.is_stale(100.0), age.is_stale(100.0 + FIRST_PROOF_GRACE_S), age.age_s(100.0)) == (False, True, None)
    age.record_failure(101.0)
    assert age.is_stale(101.0)
    age.record_proof(102.0)
    age.record_failure(103.0)
    age.record_proof(50.0)
    assert (age.is_stale(101.0 + PROOF_VALIDITY_S), age.is_stale(102.0 + PROOF_VALIDITY_S)) == (False, True)


@pytest.mark.parametrize("fault", ["lose_leader", pytest.param("lose_log", marks=pytest.mark.ci)])
@in_virtual_time
async def test_a_server_that_the_leader_does_not_confirm_ends_the_stream_without_a_heartbeat(fault) -> None:
    async with two_datacenters(east=1) as both:
        with acting_for("root"):
            call = AclReplicationServiceStub(both.east[0].channel).WatchAclRecords(WatchAclRecordsRequest(tokens=True))
            assert [(await call.read()).complete for _ in range(3)] == [False, True, True]
            getattr(both.east[0], fault)()
            with pytest.raises(aio.AioRpcError) as ended:
                await call.read()
        assert isinstance(error_from_rpc(ended.value), NoLeader)


@pytest.mark.ci
@in_virtual_time
async def test_an_outage_is_logged_once_although_each_server_fails_in_other_words(caplog) -> None:
    async with two_datacenters(east=1, west=1) as both:
        await asyncio.sleep(1.0)
        replica = both.west[0].role.replica
        for address in ("10.0.0.1", "10.0.0.2", "10.0.0.1"):
            replica._on_failure(Unavailable(f"{address} refuses the connection"))
        replica._on_failure(PermissionDenied("ACL not found"))
        reasons = [record.reason for record in caplog.records if record.message == "ACL replication failed"]
        assert reasons == ["10.0.0.1 refuses the connection", "ACL not found"]
