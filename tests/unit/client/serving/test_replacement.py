"""A service with a check of its own stays in discovery while gunicorn replaces its worker."""

import asyncio
from dataclasses import replace

import pytest

from rostra.client import CRITICAL, PASSING, WARNING, Check, CheckResult, Service, Status
from rostra.client.agent import Agent
from rostra.client.serving import replacement
from rostra.client.serving.registration import Registration
from tests.support.waiting import until

REGISTRATION = Registration(Service("web", port=80, checks=[Check(ttl=10)]))
OLD, NEW = REGISTRATION.instance_at(None), REGISTRATION.instance_at(None)


class TwoWorkers(Agent):
    """The check of the new worker has no result yet. It has the ID of its instance."""

    def __init__(self) -> None:
        self.instances = {OLD.id: OLD, NEW.id: NEW}
        self.results: dict[str, CheckResult] = {}
        self.reads = 0
        for service in (OLD, NEW):
            heartbeat = service.checks[0]
            self.results[heartbeat.id] = CheckResult(heartbeat.id, heartbeat.name, "node", service.id, PASSING, "")
            self.results[service.id] = CheckResult(service.id, "own", "node", service.id, PASSING if service is OLD else CRITICAL, "")

    async def services(self, *, timeout: float | None = None) -> dict[str, Service]:
        return self.instances

    async def checks(self, *, timeout: float | None = None) -> dict[str, CheckResult]:
        self.reads += 1
        return self.results

    async def report(self, check_id: str, status: Status, output: str = "", *, timeout: float | None = None) -> None:
        self.results[check_id] = replace(self.results[check_id], status=status, output=output)

    async def deregister(self, service_id: str, *, timeout: float | None = None) -> None:
        del self.instances[service_id]


@pytest.fixture
def agent(monkeypatch: pytest.MonkeyPatch) -> TwoWorkers:
    monkeypatch.setattr(replacement, "POLL_INTERVAL_S", 0.001)
    monkeypatch.setattr(replacement, "is_kept_by_gunicorn", lambda _: True)
    return TwoWorkers()


@pytest.mark.parametrize("status", [PASSING, WARNING])
async def test_an_old_worker_waits_until_the_new_one_is_healthy(agent: TwoWorkers, status: Status) -> None:
    waiting = asyncio.create_task(replacement.await_successor(agent, OLD, list, asyncio.Event()))
    await until(lambda: waiting.done() or agent.reads > 1)
    assert not waiting.done()
    await agent.report(NEW.id, status)
    assert await waiting


@pytest.mark.parametrize("expires", [False, True])
async def test_a_predecessor_stays_until_the_new_worker_is_healthy_or_it_expires(agent: TwoWorkers, expires: bool) -> None:
    assert await replacement.leave_behind(agent, OLD, 60)
    removing = asyncio.create_task(replacement.remove_predecessors(agent, NEW))
    await until(lambda: removing.done() or agent.reads > 2)
    assert OLD.id in agent.instances
    if expires:
        await agent.report(OLD.checks[0].id, CRITICAL, f"TTL expired: {replacement.EXITED_OUTPUT}")
    else:
        await agent.report(NEW.id, PASSING)
    await removing
    assert list(agent.instances) == [NEW.id]


async def test_an_unhealthy_worker_waits_only_until_the_new_one_is_registered(agent: TwoWorkers) -> None:
    await agent.report(OLD.id, CRITICAL)
    del agent.instances[NEW.id]
    waiting = asyncio.create_task(replacement.await_successor(agent, OLD, list, asyncio.Event()))
    await until(lambda: waiting.done() or agent.reads > 1)
    assert not waiting.done()
    agent.instances[NEW.id], agent.reads = NEW, 0
    await until(lambda: waiting.done() or agent.reads > 1)
    assert waiting.result()
