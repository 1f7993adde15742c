"""Manages the agents of one pytest run. It starts the next test's agent while a test runs, and adds the agents' logs to the report of a
failed test.

This plugin is registered when a test first requests an agent, so a run without agents does not pay for it.
"""

from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

import pytest

from rostra.common.system import RUNS_AGENTS
from rostra.testing.agent import Agent, AgentFailed
from rostra.testing.cluster import Cluster
from rostra.testing.launcher import Launcher
from rostra.testing.redirect import redirected_to

MARKER: Final = "rostra"
LINES_MAX: Final = 200
"""How many lines of each agent's log a failed test shows."""
_NAME: Final = "rostra agents"

type Options = tuple[tuple[str, ...], str]
"""Flags and token of an agent."""


def run_of(config: pytest.Config) -> Run:
    """Returns the ``Run`` of this pytest session, and creates it if necessary. Skips the test on platforms where no agent can run."""
    if not RUNS_AGENTS:
        pytest.skip("the rostra agent runs only on Linux and macOS")
    run = config.pluginmanager.get_plugin(_NAME)
    if run is None:
        run = Run(config)
        config.pluginmanager.register(run, _NAME)
    assert isinstance(run, Run)
    return run


class Run:
    """Starts and stops agents for tests."""

    def __init__(self, config: pytest.Config) -> None:
        try:
            self._launcher = Launcher(config.getini("rostra_network"))
        except ValueError as error:
            pytest.fail(f"rostra_network: {error}", pytrace=False)
        config.add_cleanup(self._close)
        self._in_use: list[Agent] = []
        self._is_redirected = False
        self._prestarted: tuple[Options, Agent] | None = None
        self._next_options: Options | None = None
        """The options of the next test's agent, if it needs one."""

    @contextmanager
    def agent(self, item: pytest.Item) -> Generator[Agent]:
        """Yields a new agent for one test."""
        try:
            options = options_of(item)
        except ValueError as error:
            pytest.fail(str(error), pytrace=False)
        if self._prestarted is not None and self._prestarted[0] == options:
            agent, self._prestarted = self._prestarted[1], None
        else:
            agent = self._start(options)
        with self._using([agent]):
            agent.wait_until_ready()
            if self._prestarted is None and self._next_options is not None:
                self._prestarted = self._next_options, self._start(self._next_options)
            yield agent

    @contextmanager
    def cluster(self, servers: int, clients: int, flags: tuple[str, ...], token: str) -> Generator[Cluster]:
        """Yields a new cluster for one test."""
        cluster = Cluster(self._launcher, servers, clients, flags, token)
        with self._using(cluster.agents):
            cluster.wait_until_ready()
            yield cluster

    @contextmanager
    def redirect_clients(self, agent: Agent, patch: pytest.MonkeyPatch) -> Generator[None]:
        """Redirects the application under test to ``agent``, unless it is already redirected to another agent of this test."""
        if self._is_redirected:
            yield
            return
        with redirected_to(agent, patch):
            self._is_redirected = True
            try:
                yield
            finally:
                self._is_redirected = False

    def _start(self, options: Options) -> Agent:
        flags, token = options
        return self._launcher.start(flags, token=token)

    def _close(self) -> None:
        for agent in (*self._in_use, *((self._prestarted[1],) if self._prestarted is not None else ())):
            agent.close()
        self._launcher.close()

    @contextmanager
    def _using(self, agents: Sequence[Agent]) -> Generator[None]:
        self._in_use += agents
        try:
            yield
            for agent in agents:
                agent.assert_unharmed()
        except AgentFailed as error:
            pytest.fail(str(error), pytrace=False)
        finally:
            for agent in agents:
                self._in_use.remove(agent)
                agent.close()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, nextitem: pytest.Item | None) -> None:
        """Records which agent the next test needs."""
        self._next_options = None
        if nextitem is not None and "rostra_agent" in getattr(nextitem, "fixturenames", ()):
            with suppress(ValueError):  # reported when the test requests its agent
                self._next_options = options_of(nextitem)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Adds the logs to the report of a failed test."""
        report = yield
        if report.failed:
            report.sections += [(f"Log of the rostra agent {agent.name}", log_tail(agent.log)) for agent in self._in_use]
        return report


def options_of(item: pytest.Item) -> Options:
    """Returns the flags of all markers, those of the module first, and the token of the closest marker that has one. Raises ``ValueError``
    if a marker has something else."""
    flags: list[str] = []
    token = ""
    for mark in reversed(list(item.iter_markers(MARKER))):
        if wrong := [*(each for each in mark.args if not isinstance(each, str)), *(name for name in mark.kwargs if name != "token")]:
            raise ValueError(f"pytest.mark.{MARKER} takes flags of rostra agent and token=, not {wrong[0]!r}")
        flags += mark.args
        token = mark.kwargs.get("token", token)
    return tuple(flags), token


def log_tail(log: str) -> str:
    lines = log.splitlines()
    left_out = len(lines) - LINES_MAX
    return "\n".join([f"({left_out} earlier lines omitted)", *lines[-LINES_MAX:]] if left_out > 0 else lines)
