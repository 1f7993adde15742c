"""A small agent, and a client that knows of nothing else."""

import os
from collections.abc import AsyncIterator

import pytest

from rostra.client import Client, watched_cache

from .small_agent import SmallAgent, small_agent


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("CONSUL_")]:
        monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _no_stale_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stalled test must not look like a cluster without servers."""
    monkeypatch.setattr(watched_cache, "STALE_FALLBACK_AFTER_S", 3600.0)


@pytest.fixture
async def agent() -> AsyncIterator[SmallAgent]:
    async with small_agent() as agent:
        yield agent


@pytest.fixture
async def client(agent: SmallAgent) -> AsyncIterator[Client]:
    async with Client(agent.address, timeout=5.0) as client:
        yield client
