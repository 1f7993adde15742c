"""Keeps a service in discovery while gunicorn replaces its workers. The port is open all the time, and connections wait there for a worker.

At SIGHUP, gunicorn stops all old workers while the new ones have yet to load the application, so the old ones wait for a successor. After
``--max-requests``, it starts a new worker only when the old one has ended. That one leaves its instance behind, and the successor removes
it. Without a successor, its heartbeat expires."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from rostra.client import CRITICAL, PASSING, CheckResult, Service
from rostra.client.agent import Agent
from rostra.client.errors import ClientError
from rostra.client.serving.listening import Listening, is_kept_by_gunicorn

LEAVING: Final = "leaves as soon as there is another instance at its port"
"""As the output of its heartbeat, by which workers that were told to stop together know each other."""
ENDED: Final = "has ended, and is removed by the next worker at its port"
LOOK_S: Final = 0.25
SUCCESSOR_MAX_S: Final = 60.0
"""The new workers may be of a version that does not register."""


async def await_successor(agent: Agent, service: Service, listening: Listening, hurried: asyncio.Event) -> bool:
    """Returns whether another process serves the same port from now on. Does not wait if the server stops permanently, nor when ``hurried``
    is set, nor without an agent."""
    deadline = asyncio.get_running_loop().time() + SUCCESSOR_MAX_S
    while not hurried.is_set() and is_kept_by_gunicorn(listening) and asyncio.get_running_loop().time() < deadline:
        try:
            await agent.report(service.checks[0].id, PASSING, LEAVING)
            if await _has_successor(agent, service):
                return True
        except ClientError:
            break
        if await is_set_within(hurried, LOOK_S):
            break
    return False


async def leave_behind(agent: Agent, service: Service, within: float) -> bool:
    """Returns whether the instance stays for a successor to remove, because no other process serves its port."""
    with suppress(ClientError, TimeoutError):
        async with asyncio.timeout(within):
            await agent.report(service.checks[0].id, PASSING, ENDED)  # first, so that a successor that comes just now sees it
            return not await _has_successor(agent, service)
    return False


async def remove_predecessors(agent: Agent, service: Service) -> None:
    """Deregisters what ``leave_behind`` has left at this port. Waits while clients can find nothing else there, at most for its TTL."""
    with suppress(ClientError):
        while True:
            heartbeats = await _heartbeats_at_port(agent, service)
            is_critical = any(each.service_id == service.id and each.status == CRITICAL for each in heartbeats)
            if not is_critical or {each.output for each in heartbeats if each.status == PASSING} != {ENDED}:
                break
            await asyncio.sleep(LOOK_S)
        for heartbeat in heartbeats:
            if heartbeat.output.endswith(ENDED):  # an agent puts words before it when the TTL has expired
                await agent.deregister(heartbeat.service_id)


async def is_set_within(event: asyncio.Event, seconds: float) -> bool:
    """Waits for the event for so long at most."""
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False


async def _has_successor(agent: Agent, service: Service) -> bool:
    return any(each.status == PASSING and each.output not in (LEAVING, ENDED) for each in await _heartbeats_at_port(agent, service))


async def _heartbeats_at_port(agent: Agent, service: Service) -> list[CheckResult]:
    """A heartbeat counts as critical if any check of its instance is, as before that check's first result, unless all instances are."""
    services = await agent.services()
    own = services.get(service.id, service)  # registration at a gateway replica may have added an address
    place = own.name, own.address, own.port
    there = {other.id for other in services.values() if (other.name, other.address, other.port) == place}
    checks = [check for check in (await agent.checks()).values() if check.service_id in there]
    unhealthy = {check.service_id for check in checks if check.status == CRITICAL}
    heartbeats = [check for check in checks if check.name == service.checks[0].name]
    if unhealthy == there:  # waiting would keep nothing in discovery, and would delay a reload that may repair the service
        return heartbeats
    return [replace(check, status=CRITICAL) if check.service_id in unhealthy else check for check in heartbeats]
