"""Deployments that the tests of a file share, and those that a test has for itself. None is kept for the next file, because ten seconds
without work cost more than a start."""

import itertools
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from .harness import file_calls
from .harness.deployment import Deployment, dev_agent, durable_agent, six_processes
from .harness.program import Program, this_rostra


@pytest.fixture(scope="module")
def no_file_calls(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Fails if the event loop of any agent of the file's tests has waited for a file."""
    report = tmp_path_factory.mktemp("file-calls") / "report"
    report.touch()
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(file_calls.VARIABLE, str(report))
        yield
    assert not report.read_text(), f"use on_disk for these calls:\n{report.read_text()}"


@pytest.fixture(scope="module")
def shared_dev(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One dev agent for the tests of a file. Use ``node``."""
    yield from _run(dev_agent(tmp_path_factory.mktemp("shared")))


@pytest.fixture(scope="module")
def shared_six(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    """One node in six processes for the tests of a file. Use ``node``, or ``six``."""
    yield from _run(six_processes(tmp_path_factory.mktemp("shared")))


@pytest.fixture(params=["dev agent", "six processes"])
def node(request: pytest.FixtureRequest) -> Iterator[Deployment]:
    """A node, as one process and as six, for tests that leave it as they found it."""
    yield from _unharmed(request.getfixturevalue("shared_dev" if request.param == "dev agent" else "shared_six"))


@pytest.fixture
def agent(shared_dev: Deployment) -> Iterator[Deployment]:
    """Likewise, where there is only one process to speak of."""
    yield from _unharmed(shared_dev)


@pytest.fixture
def six(shared_six: Deployment) -> Iterator[Deployment]:
    """Likewise, where only the six differ."""
    yield from _unharmed(shared_six)


def _run(deployment: Deployment) -> Iterator[Deployment]:
    try:
        deployment.start()
        yield deployment
    finally:
        deployment.stop()


def _unharmed(deployment: Deployment) -> Iterator[Deployment]:
    """The test that leaves something fails, and not the next one. What an agent removes, the catalog removes a little later."""
    deployment.assert_alive()
    before = _state(deployment)
    yield deployment
    deployment.assert_alive()
    eventually(lambda: _is(deployment, before), 10.0, "the node is as it was before the test")


def _state(deployment: Deployment) -> tuple[object, ...]:
    """What the catalog has: mostly the node alone, in good health."""
    get = deployment.api.get
    nodes = [node["Node"] for node in get("/v1/catalog/nodes").json()]
    checks = [(check["CheckID"], check["Status"]) for check in get("/v1/health/state/any").json()]
    return nodes, checks, get("/v1/catalog/services").json()


def _is(deployment: Deployment, before: tuple[object, ...]) -> bool:
    found = _state(deployment)
    assert found == before, found
    return True


type Start = Callable[..., Deployment]


@pytest.fixture
def start_dev(tmp_path: Path) -> Iterator[Start]:
    """Starts a dev agent for this test alone: ``start_dev("-flag", node="name")``."""
    yield from _starter(tmp_path, dev_agent)


@pytest.fixture
def start_durable(tmp_path: Path) -> Iterator[Start]:
    """Starts a single durable server for this test alone."""
    yield from _starter(tmp_path, durable_agent)


@pytest.fixture
def start_six(tmp_path: Path) -> Iterator[Start]:
    """Starts the six processes of a node for this test alone."""
    yield from _starter(tmp_path, six_processes)


@pytest.fixture(params=["dev agent", "six processes"])
def start_node(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Start]:
    """Starts a node for this test alone, as one process and as six."""
    yield from _starter(tmp_path, dev_agent if request.param == "dev agent" else six_processes)


@pytest.fixture
def program() -> Program:
    """The command ``rostra``."""
    return this_rostra()


def _starter(directory: Path, make: Callable[..., Deployment]) -> Iterator[Start]:
    with ExitStack() as started:
        numbers = itertools.count()

        def start(*flags: str, **options: str) -> Deployment:
            deployment = make(directory / f"node-{next(numbers)}", *flags, **options)
            started.callback(deployment.stop)
            deployment.start()
            return deployment

        yield start
