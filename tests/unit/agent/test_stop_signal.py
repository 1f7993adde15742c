"""What SIGTERM does if the check for a scaled-down StatefulSet cannot run."""

import signal
from types import SimpleNamespace
from unittest.mock import AsyncMock

from rostra.agent import signals
from rostra.errors import Unavailable


async def test_the_process_stops_although_the_kubernetes_client_cannot_be_loaded(monkeypatch):
    monkeypatch.setattr(signals, "load", AsyncMock(side_effect=Unavailable("cannot load the Kubernetes client: Too many open files")))
    settings = SimpleNamespace(join=SimpleNamespace(leave_on_terminate=False), kubernetes=SimpleNamespace(stateful_set="default/rostra"))
    built = SimpleNamespace(control=AsyncMock(), drain=None)
    await signals.SignalHandlers(SimpleNamespace(settings=settings), built, None, is_agent=True)._stop(signal.SIGTERM)
    assert [name for name, _, _ in built.control.method_calls] == ["stop"]
