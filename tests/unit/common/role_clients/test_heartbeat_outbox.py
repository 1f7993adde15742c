"""What a replica's report says about the heartbeats that it carries."""

import asyncio
from types import SimpleNamespace

from rostra.common.role_clients.heartbeat_outbox import HeartbeatOutbox
from rostra.common.rpc.caller import acting_for
from rostra.v1.agentless_pb2 import ReportReplicaRequest, ReportReplicaResponse, SendHeartbeatRequest
from rostra.v1.catalog_pb2 import HEALTH_STATUS_PASSING
from tests.support.virtual_time import in_virtual_time

HEARTBEAT = SendHeartbeatRequest(update_ttl={"check_id": "web", "status": HEALTH_STATUS_PASSING})


async def report_after(*tokens):
    """Returns the report that follows a heartbeat with each token, one every second."""

    async def accept(request):
        return ReportReplicaResponse(takes_heartbeats=True, ttl_ms=[5000] * len(request.heartbeats))

    outbox, report = HeartbeatOutbox(SimpleNamespace(report=accept, changes={}), 10.0), ReportReplicaRequest()
    await outbox.report(ReportReplicaRequest())
    async with asyncio.TaskGroup() as senders:
        for token in tokens:
            with acting_for(token):
                senders.create_task(outbox.send(HEARTBEAT))
            await asyncio.sleep(1)
        await outbox.report(report)
    return report


@in_virtual_time
async def test_each_heartbeat_carries_the_token_of_its_sender():
    report = await report_after("one", "two")
    assert [(each.token, each.request) for each in report.heartbeats] == [("one", HEARTBEAT), ("two", HEARTBEAT)]


@in_virtual_time
async def test_a_heartbeat_inherits_the_waiting_time_of_those_that_it_replaces():
    report = await report_after("one", "one", "one")
    assert (len(report.heartbeats), report.delay_ms) == (1, 3000)
