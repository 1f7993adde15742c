"""Which signals take a node out of its cluster."""

import signal
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from rostra.agent.parent import WORKER_VARIABLE
from rostra.agent.signals import SignalHandlers
from rostra.common.model.identity import Identity
from rostra.config import load
from rostra.errors import Unavailable
from tests.support.builders import context_for


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
async def test_an_agent_with_only_dns_leaves_unless_it_is_a_worker(number, monkeypatch):
    process = context_for(load(["-roles=dns", "-data-dir=data", "-bind=127.0.0.1"], {}), Identity("n1", "", "dc1"))
    assert await SignalHandlers(process, None, None, is_agent=True)._should_leave(number)
    monkeypatch.setenv(WORKER_VARIABLE, "plain")
    assert not await SignalHandlers(process, None, None, is_agent=True)._should_leave(number)


async def test_the_process_stops_although_the_kubernetes_client_cannot_be_loaded(monkeypatch):
    monkeypatch.setattr("rostra.agent.signals.load", AsyncMock(side_effect=Unavailable("Too many open files")))
    settings = SimpleNamespace(join=SimpleNamespace(leave_on_terminate=False), kubernetes=SimpleNamespace(stateful_set="default/rostra"))
    built = SimpleNamespace(control=AsyncMock(), drain=None)
    await SignalHandlers(SimpleNamespace(settings=settings), built, None, is_agent=True)._stop(signal.SIGTERM)
    assert [name for name, _, _ in built.control.method_calls] == ["stop"]
