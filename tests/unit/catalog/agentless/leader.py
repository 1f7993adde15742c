"""A leading catalog in virtual time, and the requests of an application."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import patch

from rostra.catalog.agentless.settings import AgentlessSettings
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.backup.backup import Backup
from rostra.catalog.backup.restore_upload import restore
from rostra.catalog.store.store import Store
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.access import MANAGEMENT_POLICY
from rostra.common.role_clients.agentless import AgentlessClient
from rostra.common.rpc.inprocess import InProcessChannel
from tests.support.virtual_time import never_stand_still

from ..conftest import World, stop
from .replica import Replica


def ttl(seconds: float = 10, check_id: str = "", **definition: Any) -> dict[str, Any]:
    return {"check_id": check_id, "status": "HEALTH_STATUS_PASSING", "definition": {"ttl_ms": round(seconds * 1000), **definition}}


def active(**definition: Any) -> dict[str, Any]:
    return {"status": "HEALTH_STATUS_PASSING", "definition": {"interval_ms": 1000, **definition}}


class Leader(World):
    @property
    def store(self) -> Store:
        return self.role.driver.state.store

    async def call(self, kind: str, client: str = "", request_id: bytes = b"", **request: Any) -> Any:
        if kind == "update_ttl":
            return await self.replica.heartbeat(client, **request)
        return await AgentlessClient(self.channel).call(client, kind, request, request_id=request_id)

    async def register(self, service_id: str, *checks: dict[str, Any], client: str = "", replace: bool = False, **fields: Any) -> None:
        service = {"id": service_id, "name": "web", "address": "10.0.0.1", **fields}
        await self.call("register_service", client, service=service, checks=checks, replace_existing_checks=replace)

    async def beat(self, service_id: str, status: str = "PASSING", output: str = "", client: str = "") -> None:
        await self.call("update_ttl", client, check_id=f"service:{service_id}", status=f"HEALTH_STATUS_{status}", output=output)

    def start_replica(self, *, is_gateway: bool = True) -> None:
        self.replica = Replica(self.channel, is_gateway=is_gateway)

    async def elect(self) -> None:
        self.consensus.lead(self.consensus.term + 1, here=True)
        await self.until(lambda: self.role.session_expiry._term == self.consensus.term)

    def backup(self, cluster: str = "") -> bytes:
        return b"".join(Backup(self.role.driver.state, cluster or self.role.driver.cluster_id, "dc1").file())

    async def restore(self, file: bytes) -> Any:
        async def chunks():
            yield file

        driver = self.role.driver
        with patch.object(asyncio, "to_thread", on_disk):  # the clock would run ahead of a thread
            return [step async for step in restore(chunks(), lambda: driver.state, self.role.writes.write, own_cluster=driver.cluster_id)][
                -1
            ]

    def statuses(self) -> list[str]:
        return [check.status.value for check in self.store.checks]


@asynccontextmanager
async def leading(access: AccessSettings | None = None, **settings: Any) -> AsyncGenerator[Leader]:
    """With ``access``, the test must run in real time, because a thread reads the policies."""
    if access is None:
        never_stand_still()
    world = Leader(access)
    world.agentless = AgentlessSettings(**settings)
    if access is None:
        world.consensus.date_ns = lambda: round(asyncio.get_running_loop().time() * 1e9)
    world.start(InProcessChannel(world.handlers), hold_s=7.0)
    if access is None:
        world.role.agentless._timers._date_ns = world.consensus.date_ns
    world.start_replica()
    try:
        await world.until(lambda: world.role.ready)
        world.consensus.lead(1, here=True)
        await world.until(lambda: world.role.leadership.current.is_leader)
        await world.until(lambda: access is None or MANAGEMENT_POLICY in world.store.access.policies)
        yield world
    finally:
        world.replica.cancel()
        await stop(world.task)
