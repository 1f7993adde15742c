"""Runs the watches in the agent's configuration: sends blocking queries to the HTTP API, and passes each change to the watch's handler.

A watch is a client like any other: its token decides what it sees. Its connections stay within the process, so it needs no open port. A
``Plan`` is the validated configuration of one watch. A ``Follower`` holds its query and last index, and turns a response into the handler's
input.
"""

import asyncio
import json
import logging
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final
from urllib.parse import urlencode

from prometheus_client import Counter, Gauge

from rostra.common.net.http_exchange import ExchangeError, Response, Tail, exchange, request_bytes
from rostra.common.part import Part
from rostra.common.telemetry import troubles
from rostra.common.watches.follower import NO_TOKEN, Follower, is_empty_for_lack_of_token
from rostra.common.watches.plans import Plan
from rostra.connecting.streams import Streams
from rostra.errors import PermissionDenied, Unavailable
from rostra.local.checks.dialing import Dialer
from rostra.local.watches.handlers import handle

log = logging.getLogger("rostra.local")

RETRY_S, RETRY_MAX_S = 1.0, 30.0
SLOW_S: Final = 60.0
"""A handler that runs this long is logged, because its watch sees no change until it has exited."""
THREAD_BYTES: Final = 100_000
"""Larger responses are parsed in a thread."""
OK, FORBIDDEN, NOT_FOUND = 200, 403, 404

RUNS: Final = Counter("rostra_watch_handler_runs", "Watch handler runs, by outcome: success or failure", ["type", "outcome"])
QUERY_FAILURES: Final = Counter("rostra_watch_query_failures", "Failed watch queries, which are retried", ["type"])
RUNNING: Final = Gauge("rostra_watch_running_handlers", "Watch handlers currently running")

type Connect = Callable[[], Awaitable[Streams]]


class Watches(Part):
    """The background task that runs all watches. ``connect`` opens a connection to the HTTP API. Each watch runs one handler at a time, and
    then fetches the latest state."""

    name = "watches"

    def __init__(self, plans: Sequence[Plan], connect: Connect) -> None:
        self._plans = plans
        self._connect = connect
        self._dialer = Dialer(is_strict=True)
        self._reloaded = asyncio.Event()
        self._handlers: dict[Plan, asyncio.Task[None]] = {}

    def reload(self, plans: Sequence[Plan]) -> None:
        """Restarts all watches, so each handler gets the current state again, as in Consul. Running handlers are not interrupted."""
        self._plans = plans
        self._reloaded.set()

    async def run(self) -> None:
        """Runs until it is cancelled, which also cancels the handlers."""
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._reloaded.clear()
                plans = self._plans
                watches = [tasks.create_task(self._run_watch(plan, tasks), name="watch") for plan in plans]
                await self._reloaded.wait()
                for watch, plan in zip(watches, plans, strict=True):
                    watch.cancel()
                    troubles.clear("watch_refused", source=plan)

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"watches": {"configured": str(len(self._plans)), "running_handlers": str(len(self._handlers))}} if self._plans else {}

    async def _run_watch(self, plan: Plan, tasks: asyncio.TaskGroup) -> None:
        follower, failures = Follower(plan.watched, RETRY_S, RETRY_MAX_S), QUERY_FAILURES.labels(plan.watched.type)
        RUNS.labels(plan.watched.type, "failure")  # exports the initial 0, which an alert on an increase needs
        while True:
            await self._wait_for_handler(plan)
            try:
                index, document = await self._query(plan, follower)
            except (OSError, ExchangeError, Unavailable, PermissionDenied) as error:
                if isinstance(error, PermissionDenied):
                    troubles.report("watch_refused", f"Watch {_log_fields(plan)['watch']}: {error}.", source=plan)
                failures.inc()
                pause_s = follower.failed()
                log.error("watch cannot read", extra={**_log_fields(plan), "error": error, "retry_in_s": pause_s})
                await asyncio.sleep(pause_s)
                continue
            troubles.clear("watch_refused", source=plan)
            if document:
                await self._wait_for_handler(plan)  # the same watch may be configured twice
                self._handlers[plan] = tasks.create_task(self._handle(plan, index, document), name="watch handler")

    async def _wait_for_handler(self, plan: Plan) -> None:
        """Waits until the watch's handler has finished. It may have been started before a reload."""
        while (handler := self._handlers.get(plan)) is not None:
            if not (await asyncio.wait([handler], timeout=SLOW_S))[0]:
                log.warning("watch handler still runs: its watch waits", extra=_log_fields(plan))

    async def _query(self, plan: Plan, follower: Follower) -> tuple[int, bytes]:
        """Sends one blocking query. Returns its index and the input for the handler, which is empty if nothing has changed."""
        scope = {"dc": plan.datacenter, "stale": "true" * plan.stale, "index": follower.index}
        query = urlencode({**follower.query, **{name: value for name, value in scope.items() if value}}, doseq=True)
        headers = [("Host", "localhost"), *([("X-Consul-Token", plan.token)] if plan.token else [])]
        response = Response(Tail(sys.maxsize))
        await exchange(await self._connect(), request_bytes("GET", f"{follower.path}?{query}", headers), response, limit=None)
        index = response.headers.get("x-consul-index", "")
        if response.status not in (OK, NOT_FOUND) or not index.isdigit():
            raise (PermissionDenied if response.status == FORBIDDEN else ExchangeError)(f"{response.status} {response.tail.text.strip()}")
        if is_empty_for_lack_of_token(response.headers, response.tail.data):
            raise PermissionDenied(NO_TOKEN)
        if not response.is_complete:
            raise ExchangeError("the response is incomplete")

        def parse() -> bytes:
            # The hook does nothing, but calling Python code lets other threads take the GIL while a long list is parsed.
            reply = json.loads(response.tail.data, object_hook=lambda record: record) if response.status == OK else None
            return follower.take(int(index), reply)

        return int(index), await asyncio.to_thread(parse) if response.tail.total > THREAD_BYTES else parse()

    async def _handle(self, plan: Plan, index: int, document: bytes) -> None:
        try:
            with RUNNING.track_inprogress():
                failure, output = await handle(plan, index, document, self._dialer)
        finally:
            del self._handlers[plan]
        RUNS.labels(plan.watched.type, "failure" if failure else "success").inc()
        if failure:
            log.error("watch handler failed", extra={**_log_fields(plan), "error": failure})
        # The output is logged only at debug level, as in Consul, because a handler may print the keys that it received.
        log.debug("watch handler ended", extra={**_log_fields(plan), "index": index, "output": output})


def _log_fields(plan: Plan) -> dict[str, str]:
    watched = plan.watched
    subject = watched.service or watched.key or watched.prefix or watched.name or watched.state
    return {"watch": f"{watched.type} {subject}".strip(), "handler": plan.shown_handler}
