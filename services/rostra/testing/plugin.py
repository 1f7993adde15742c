"""The pytest plugin: fixtures with agents for tests. pytest loads it in every run, so it imports nothing until a test requests an agent."""

from collections.abc import Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:  # no import here is lazy, because pytest reads every name of a plugin
    from rostra.testing.agent import Agent
    from rostra.testing.cluster import Cluster, StartCluster


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "rostra_network",
        "Loopback network from which the agents of rostra_agent and rostra_cluster get their addresses",
        default="127.64.0.0/10",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "rostra(*flags, token=''): agent flags for the rostra_agent fixture; a token enables access control")


@pytest.fixture
def rostra_agent(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """A new agent with an empty catalog, for this test alone. Each ``Client()`` without an address talks to it."""
    from rostra.testing.run import run_of

    run = run_of(request.config)
    with run.agent(request.node) as agent, run.redirect_clients(agent, monkeypatch):
        yield agent


@pytest.fixture
def rostra_cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[StartCluster]:
    """Starts a cluster for this test alone: ``rostra_cluster(3)``. Each ``Client()`` without an address talks to its first client agent,
    or else to its first server."""
    from rostra.testing.run import run_of

    with ExitStack() as clusters:

        def start(servers: int = 3, *flags: str, clients: int = 0, token: str = "") -> Cluster:
            run = run_of(request.config)
            cluster = clusters.enter_context(run.cluster(servers, clients, flags, token))
            clusters.enter_context(run.redirect_clients((cluster.clients or cluster.servers)[0], monkeypatch))
            return cluster

        yield start
