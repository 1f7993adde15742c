"""Keeps a service discoverable while gunicorn replaces its workers. The port stays open throughout, and connections queue there for a
worker.

At SIGHUP, gunicorn stops all old workers before the new ones have loaded the application, so the old ones wait for a successor before they
deregister. After ``--max-requests``, gunicorn starts a new worker only when the old one has exited. The old worker then leaves its instance
registered, and the successor removes it. Without a successor, its heartbeat check expires.

Workers learn each other's state from the outputs of their heartbeat checks.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace
from typing import Final

from rostra.client import CRITICAL, PASSING, CheckResult, Service
from rostra.client.agent import Agent
from rostra.client.errors import ClientError
from rostra.client.serving.listening import GetListeningSockets, is_kept_by_gunicorn

LEAVING_OUTPUT: Final = "leaves as soon as there is another instance at its port"
"""The heartbeat output of a stopping worker, so that workers that stop together do not take each other for successors."""
EXITED_OUTPUT: Final = "has ended, and is removed by the next worker at its port"
POLL_INTERVAL_S: Final = 0.25
SUCCESSOR_MAX_S: Final = 60.0
"""The longest wait for a successor. The new workers may run a version of the application that does not register."""


async def await_successor(agent: Agent, service: Service, listening: GetListeningSockets, skip_wait: asyncio.Event) -> bool:
    """Waits until another process serves the same port, and returns whether one does. Does not wait if the server is shutting down, if
    ``skip_wait`` is set, or if the agent is unreachable."""
    deadline = asyncio.get_running_loop().time() + SUCCESSOR_MAX_S
    while not skip_wait.is_set() and is_kept_by_gunicorn(listening) and asyncio.get_running_loop().time() < deadline:
        try:
            await agent.report(service.checks[0].id, PASSING, LEAVING_OUTPUT)
            if await _has_successor(agent, service):
                return True
        except ClientError:
            break
        if await is_set_within(skip_wait, POLL_INTERVAL_S):
            break
    return False


async def leave_behind(agent: Agent, service: Service, within: float) -> bool:
    """Marks the instance as exited. Returns True if it should stay registered for a successor to remove, because no other process serves
    its port."""
    with suppress(ClientError, TimeoutError):
        async with asyncio.timeout(within):
            # first, so that a successor that is starting right now sees it
            await agent.report(service.checks[0].id, PASSING, EXITED_OUTPUT)
            return not await _has_successor(agent, service)
    return False


async def remove_predecessors(agent: Agent, service: Service) -> None:
    """Deregisters the instances that exited workers left registered at this port. It first waits while this instance is still critical and
    they are the only healthy ones there, at most for their TTL."""
    with suppress(ClientError):
        while True:
            heartbeats = await _heartbeats_at_port(agent, service)
            is_critical = any(each.service_id == service.id and each.status == CRITICAL for each in heartbeats)
            if not is_critical or {each.output for each in heartbeats if each.status == PASSING} != {EXITED_OUTPUT}:
                break
            await asyncio.sleep(POLL_INTERVAL_S)
        for heartbeat in heartbeats:
            if heartbeat.output.endswith(EXITED_OUTPUT):  # the agent adds a prefix when the TTL has expired
                await agent.deregister(heartbeat.service_id)


async def is_set_within(event: asyncio.Event, seconds: float) -> bool:
    """Waits at most ``seconds`` for the event, and returns whether it was set."""
    try:
        async with asyncio.timeout(seconds):
            return await event.wait()
    except TimeoutError:
        return False


async def _has_successor(agent: Agent, service: Service) -> bool:
    return any(
        each.status == PASSING and each.output not in (LEAVING_OUTPUT, EXITED_OUTPUT) for each in await _heartbeats_at_port(agent, service)
    )


async def _heartbeats_at_port(agent: Agent, service: Service) -> list[CheckResult]:
    """Returns the heartbeat checks of all instances with this service's name, address and port.

    A heartbeat is returned as critical if any check of its instance is critical, as it is before the check's first result. This does not
    apply if all instances are unhealthy.
    """
    services = await agent.services()
    own = services.get(service.id, service)  # a gateway without an agent (a replica) may have added an address
    endpoint = own.name, own.address, own.port
    ids_at_port = {other.id for other in services.values() if (other.name, other.address, other.port) == endpoint}
    checks = [check for check in (await agent.checks()).values() if check.service_id in ids_at_port]
    unhealthy = {check.service_id for check in checks if check.status == CRITICAL}
    heartbeats = [check for check in checks if check.name == service.checks[0].name]
    if unhealthy == ids_at_port:  # waiting would keep nothing in discovery, and would delay a reload that may repair the service
        return heartbeats
    return [replace(check, status=CRITICAL) if check.service_id in unhealthy else check for check in heartbeats]
