"""Scenes in which the surroundings of the agents hang: the reader of the log, a volume, a firewall. No program may notice them."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from typing import Final

import dns.asyncquery
import dns.exception
import dns.message

from tests.support.pressure import stretched

from ..harness import firewall, lan, volume
from ..harness.http import Json
from . import schedule
from .access import PROGRAMS, SERVICE
from .agent import Agent
from .calls import Calls, Response
from .fleet import Fleet
from .history import History
from .machine import all_of
from .strike import Strike

UNNOTICED: Final = "surroundings that hang go unnoticed"
HANG_S: Final = 12.0
"""Enough for gossip to declare an agent failed that stands still."""
FIREWALL_LIMIT_S: Final = 40
"""Agents probe an idle connection after 30 s."""
RESPONSE_LIMIT_S: Final = 1.0
PAUSE_S: Final = 0.5
QUIET_KEY: Final = "/v1/kv/quiet"


def reason_against() -> str:
    """Returns why this machine cannot play the scenes, or nothing."""
    return lan.reason_against() or volume.reason_against() or firewall.reason_against()


class Surroundings:
    """Plays the scenes, and leaves their problems in the history."""

    def __init__(self, fleet: Fleet, history: History, calls: Calls) -> None:
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._numbers = itertools.count()

    def by_name(self) -> Mapping[str, Callable[[Strike], Awaitable[object]]]:
        servers = self._fleet.servers
        return {
            schedule.UNREAD_LOGS: lambda it: self.leave_logs_unread(it.hit(self._fleet.nodes), HANG_S),
            schedule.FROZEN_DISKS: lambda it: self.freeze_disks(it.hit([it.cast.doomed, it.follower_among(servers)]), HANG_S),
            schedule.FIREWALL: lambda _: self.idle_behind_firewall(FIREWALL_LIMIT_S),
        }

    async def leave_logs_unread(self, agents: Sequence[Agent], seconds: float) -> None:
        async with self.no_node_failing(schedule.UNREAD_LOGS):
            with all_of(agent.output_unread() for agent in agents):
                for agent in agents:
                    agent.reload()  # so that each process has something to log
                await self.ask_names(schedule.UNREAD_LOGS, seconds)

    async def freeze_disks(self, agents: Sequence[Agent], seconds: float) -> None:
        """Freezes the data directories, and sends each agent a heartbeat, which it stores."""
        for agent in agents:
            await self.demand(agent, "PUT", "/v1/agent/service/register", {"Name": "beating", "Check": {"TTL": "1h"}})
        async with self.no_node_failing(schedule.FROZEN_DISKS), asyncio.TaskGroup() as tasks:
            with all_of(each.frozen() for agent in agents for each in agent.volumes):
                for agent in agents:
                    tasks.create_task(self.demand(agent, "PUT", "/v1/agent/check/pass/service:beating", wait_s=seconds))
                await self.ask_names(schedule.FROZEN_DISKS, seconds)
        for agent in agents:
            await self.demand(agent, "PUT", "/v1/agent/service/deregister/beating")

    async def idle_behind_firewall(self, seconds: float) -> float:
        """Leaves a watch and a session idle at each agent, and then uses them. Returns the seconds that the slowest watch needed."""
        agents, writer = self._fleet.everywhere, self._fleet.clients[-1]
        session = (await self.demand(writer, "PUT", "/v1/session/create", {"Node": PROGRAMS, "Checks": [], "TTL": "1h"})).body["ID"]

        async def renew() -> None:
            await asyncio.gather(*(self.demand(agent, "PUT", f"/v1/session/renew/{session}") for agent in agents))

        await renew()
        await self.demand(writer, "PUT", QUIET_KEY, b"before")
        index = (await self.demand(writer, "GET", QUIET_KEY)).index
        async with self.no_node_failing(schedule.FIREWALL), asyncio.TaskGroup() as tasks:
            path = f"{QUIET_KEY}?index={index}&wait=10m"
            watches = {agent: tasks.create_task(self.demand(agent, "GET", path, wait_s=600)) for agent in agents}
            async with firewall.forgetting(self._fleet.lan.hosts.values(), FIREWALL_LIMIT_S):
                await asyncio.sleep(seconds - FIREWALL_LIMIT_S)
                began_s = self._history.now_s()
                await self.demand(writer, "PUT", QUIET_KEY, b"after")
                await asyncio.wait(watches.values(), timeout=stretched(RESPONSE_LIMIT_S))
                woken_s = self._history.now_s() - began_s
                for agent, watch in watches.items():
                    if not watch.done() or watch.result().index <= index:
                        self._note(schedule.FIREWALL, f"the watch at {agent.name} did not get the change")
                    watch.cancel()
                await asyncio.gather(renew(), self.ask_names(schedule.FIREWALL, PAUSE_S))
        return woken_s

    @contextlib.asynccontextmanager
    async def no_node_failing(self, scene: str) -> AsyncGenerator[None]:
        """Notes each node whose health changes meanwhile, also for a moment."""

        async def health() -> set[tuple[str, int]]:
            checks = (await self.demand(self._fleet.clients[-1], "GET", "/v1/health/state/any?consistent")).body
            return {(check["Node"], check["ModifyIndex"]) for check in checks if check["CheckID"] == "serfHealth"}

        self._history.findings.setdefault(UNNOTICED, [])
        before = await health()
        yield
        for node, _ in before - await health():
            self._note(scene, f"the node {node} has failed")

    async def ask_names(self, scene: str, seconds: float) -> None:
        """Asks each agent for the service, again and again, and for names that it was never asked for."""
        until_s = self._history.now_s() + seconds
        addresses = " ".join(sorted(client.host.address for client in self._fleet.clients))

        async def ask(agent: Agent) -> None:
            while self._history.now_s() < until_s:
                for service, right in ((SERVICE, addresses), (f"unknown-{next(self._numbers)}", "NXDOMAIN")):
                    if (seen := await _look_up(agent, service)) != right:
                        self._note(scene, f"DNS at {agent.name} for {service}: expected {right}, seen {seen}")
                await asyncio.sleep(PAUSE_S)

        await asyncio.gather(*map(ask, self._fleet.serving))

    async def demand(self, agent: Agent, method: str, path: str, body: Json = b"", *, wait_s: float = 0.0) -> Response:
        """Sends a request that must succeed at the first attempt. ``wait_s`` is the time for which it may have to wait."""
        response = await self._calls.ask(agent, method, path, body=body, within_s=wait_s + stretched(5.0))
        assert not response.problem, f"{path} at {agent.name}: {response.problem}"
        return response

    def _note(self, scene: str, problem: str) -> None:
        self._history.findings.setdefault(UNNOTICED, []).append(f"at {self._history.now_s():.2f} s ({scene}): {problem}")


async def _look_up(agent: Agent, service: str) -> str:
    """Returns the sorted addresses, or why there are none."""
    question = dns.message.make_query(f"{service}.service.consul.", "A")
    try:
        response = await dns.asyncquery.udp(question, agent.location_of("dns").host.client_address, stretched(RESPONSE_LIMIT_S), port=8600)
    except dns.exception.Timeout:
        return "no answer"
    return " ".join(sorted(record.to_text() for rrset in response.answer for record in rrset)) or response.rcode().name
