"""What tests ask for, and what a failed one shows."""

from importlib.metadata import entry_points
from unittest.mock import Mock

import pytest

from rostra.testing import plugin
from rostra.testing.cluster import Cluster
from rostra.testing.run import LINES_MAX, log_tail, options_of

pytestmark = pytest.mark.rostra("-datacenter=east", token="module")


@pytest.mark.rostra("-log-level=info")
def test_flags_of_module_and_test_are_added_up(request: pytest.FixtureRequest) -> None:
    assert options_of(request.node) == (("-datacenter=east", "-log-level=info"), "module")


@pytest.mark.rostra(token="test")
def test_the_closest_token_counts(request: pytest.FixtureRequest) -> None:
    assert options_of(request.node) == (("-datacenter=east",), "test")


@pytest.mark.rostra(["-log-level=info"])
def test_what_is_no_flag_is_refused(request: pytest.FixtureRequest) -> None:
    with pytest.raises(ValueError, match="not \\['-log-level=info'\\]"):
        options_of(request.node)


def test_a_long_log_is_shown_from_its_end() -> None:
    lines = [str(number) for number in range(LINES_MAX + 3)]
    assert log_tail("\n".join(lines)).splitlines() == ["(3 earlier lines omitted)", *lines[3:]]
    assert log_tail("one\ntwo") == "one\ntwo"


def test_pytest_finds_the_plugin() -> None:
    """If this fails: install rostra again, because the environment is older than the plugin."""
    (found,) = entry_points(group="pytest11", name="rostra")
    assert found.load() is plugin


def test_a_cut_accepts_a_generator() -> None:
    cluster = Cluster(Mock(fork=lambda *_: Mock()), 3, 0)
    cluster.cut(cluster.servers[:2], (server for server in cluster.servers[2:]))
    assert [len(server.set_network.call_args.args[0]) for server in cluster.servers] == [1, 1, 2]
