"""Writes the check results of external nodes (nodes without an agent) to the catalog, and removes services that stay critical.

The checks are run by this agent, their *runner*. Each write is a transaction with a compare-and-set on the check's modify index. So it
never brings back a deleted check, or undoes a change that it has not seen.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Awaitable, Callable
from typing import Final

from prometheus_client import Counter

from rostra.common.model.catalog import Check, Service
from rostra.common.model.keys import CatalogVerb, CheckOperation, Operation, ServiceOperation, Transaction
from rostra.common.model.virtual_nodes import REPORT_S
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import BadRequest, Conflict, PermissionDenied, RostraError
from rostra.local.external.core import ExternalState, TrackedCheck
from rostra.v1.common_pb2 import GATEWAY_PRESENCE_MISSING, GATEWAY_PRESENCE_UNKNOWN
from rostra.v1.console_pb2 import ListInstancesRequest, ListInstancesResponse
from rostra.views.reader import Writer

log = logging.getLogger("rostra.local")

TICK_S: Final = 0.5
REFUSED_S: Final = 5.0
"""Pause before a write that the catalog has refused is tried again."""
MAX_CONCURRENT_WRITES: Final = 64
"""Maximum number of writes in flight."""

_WRITES = Counter("rostra_local_external_writes_total", "Writes for external nodes: written, outdated, refused or failed", ["result"])


class Reporter:
    """Writes the results that are due. The runners divide the external nodes among them. ``confirm_share`` reads the current list of
    runners, and drops the checks that no longer belong to this runner. It raises ``RostraError`` without a leader."""

    def __init__(
        self,
        state: ExternalState,
        writer: Writer,
        servers: ConsoleClient,
        token: Callable[[], str],
        confirm_share: Callable[[], Awaitable[None]],
    ) -> None:
        self._state = state
        self._writer = writer
        self._servers = servers
        self._token = token
        self._confirm_share = confirm_share
        self._has_work = asyncio.Event()

    def wake(self) -> None:
        """Wakes the writer. Call it when a write has become due."""
        self._has_work.set()

    async def write_results(self) -> None:
        """Runs until it is cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            self._has_work.clear()
            if not self._state.due(clock()):
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(TICK_S):
                        await self._has_work.wait()
                continue
            try:
                await self._confirm_share()
            except RostraError as error:
                log.debug("external check results delayed", extra={"reason": error})
                await asyncio.sleep(TICK_S)
                continue
            async with asyncio.TaskGroup() as group:
                for tracked in self._state.due(clock())[:MAX_CONCURRENT_WRITES]:
                    group.create_task(self._write_result(tracked), name="external: write")

    async def remove_services(self) -> None:
        """Enforces ``DeregisterCriticalServiceAfter``. Runs until it is cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            await asyncio.sleep(TICK_S)
            now = clock()
            for key in [key for key, each in self._state.checks.items() if each.retry_at <= now and each.may_remove_service(now)]:
                try:
                    await self._remove_if_overdue(key)
                except RostraError as error:
                    log.debug("failed to remove an external service, will retry", extra={"reason": error})
                    await asyncio.sleep(TICK_S)

    async def _write_result(self, tracked: TrackedCheck) -> None:
        check, result, has_new_status = tracked.wanted, tracked.result, tracked.has_new_status
        tracked.is_writing = True
        if has_new_status:
            tracked.sent_status = check.status
        if await self._write(tracked, check):
            if tracked.result is result:
                tracked.result, tracked.output_at = None, math.inf
            if has_new_status:
                log.info("external check changed", extra={"node": check.node, "check": check.check_id, "status": check.status.value})
        tracked.is_writing = False

    async def _remove_if_overdue(self, key: str) -> None:
        if (tracked := self._state.checks.get(key)) is None:
            return
        clock, check = asyncio.get_running_loop().time, tracked.stored
        with acting_for(self._token()):
            response = await self._servers.list_instances(ListInstancesRequest(node=check.node, id=check.service_id))
        # An application without an agent registers through a gateway. While none is known to be connected, it could not register again
        # after a restart, so its service is kept.
        if response.gateways in (GATEWAY_PRESENCE_MISSING, GATEWAY_PRESENCE_UNKNOWN):
            tracked.no_removal_before = clock() + REPORT_S
            return
        await self._confirm_share()
        if self._state.checks.get(key) is not tracked or tracked.stored is not check:
            return
        if tracked.critical_since is None:
            tracked.critical_since = clock() - _status_age_s(response, check)
        removal = ServiceOperation(CatalogVerb.DELETE, check.node, Service(check.service_id, check.service_name))
        if tracked.may_remove_service(clock()) and await self._write(tracked, check, removal):
            log.info("critical external service removed", extra={"node": check.node, "service": check.service_id})

    async def _write(self, tracked: TrackedCheck, check: Check, *more: Operation) -> bool:
        """Returns whether the catalog has applied the transaction."""
        pause_s = TICK_S
        try:
            with acting_for(self._token()):
                await self._writer.write(Transaction((CheckOperation(CatalogVerb.CAS, check), *more)))
        except Conflict:
            result = "outdated"
        except (PermissionDenied, BadRequest) as error:
            result, pause_s, tracked.write_error = "refused", REFUSED_S, str(error)
        except RostraError:
            result = "failed"
        else:
            result, tracked.write_error = "written", ""
        _WRITES.labels(result).inc()
        if tracked.stored.modify_index == check.modify_index:
            tracked.retry_at = asyncio.get_running_loop().time() + pause_s
        return result == "written"


def _status_age_s(response: ListInstancesResponse, check: Check) -> float:
    """Returns how long the check has had its status, or 0 if that is unknown. It uses the server's times, because this process's copy of
    the check lacks that time, and this machine's clock may be wrong."""
    since_ms = next((each.since_ms for row in response.rows for each in row.checks if each.id == check.check_id), 0)
    return max(0.0, (response.summary.now_ms - since_ms) / 1000) if since_ms else 0.0
