"""A replica's real reports and outbox, behind a link that a test can delay or break."""

import asyncio

from rostra.agent.replica.reports import Reports
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.role_clients.calls import OneServer
from rostra.errors import NoLeader
from rostra.v1.agentless_pb2 import SendHeartbeatRequest
from rostra.v1.common_pb2 import ConnectedReplica
from rostra.version import VERSION

RETRY_S = 0.25


class Link(OneServer):
    def __init__(self, channel):
        super().__init__(channel)
        self.delay_s = 0.0
        """In each direction."""
        self.is_broken = False
        self.flows = asyncio.Event()
        self.flows.set()
        self.calls = 0

    async def call_with_retries(self, attempt, repeat):
        self.calls += 1
        waited_s = 0.0
        while self.is_broken:
            if waited_s >= self.hold_s:
                raise NoLeader
            await asyncio.sleep(RETRY_S)
            waited_s += RETRY_S
        await self._travel()
        response = await super().call_with_retries(attempt, repeat)
        await self._travel()
        return response

    async def _travel(self):
        await asyncio.sleep(self.delay_s)
        await self.flows.wait()


class Replica:
    def __init__(self, channel, name="replica", *, is_gateway=True, token=""):
        self.link = Link(channel)
        self.client = AgentlessClient(self.link)
        self.reports = Reports(ConnectedReplica(name=name, version=VERSION, is_gateway=is_gateway), self.client, lambda: token)
        self.task = asyncio.create_task(self.reports.run())

    async def heartbeat(self, client="", sender="", **update):
        request = SendHeartbeatRequest(client_address=client, sender_address=sender, update_ttl=update)
        return (await self.reports.outbox.send(request)).update_ttl

    async def beat(self, service_id, status="PASSING", **more):
        return await self.heartbeat(check_id=f"service:{service_id}", status=f"HEALTH_STATUS_{status}", **more)

    def cancel(self):
        self.task.cancel()

    async def stop(self):
        self.cancel()
        await asyncio.wait([self.task])
        await self.reports.stop()
