"""What ``rostra up`` refuses before it starts a process. ``tests/process/test_up.py`` has the rest."""

import socket
from pathlib import Path

import pytest

from rostra.cli.processes.local_cluster import RESERVED_SETTINGS, Node, on_one_address
from rostra.config.load import review
from rostra.errors import BadRequest
from tests.support.ports import Ports

from ..conftest import Rostra


@pytest.mark.parametrize(
    ("flag", "named"), [("-dev", "-dev"), ("-roles=dns", "-roles"), ("-server=false", "-server"), ("-http-port=x", "-http-port")]
)
def test_a_wrong_flag_is_named_once_and_starts_nothing(rostra: Rostra, flag: str, named: str) -> None:
    outcome = rostra("up", flag)
    assert (outcome.code, outcome.out, outcome.err.count("\n")) == (1, "", 1)
    assert named in outcome.err


def test_its_help_is_its_own(rostra: Rostra) -> None:
    assert rostra("help", "up").out.startswith("Usage: rostra up")


@pytest.mark.timeout(20)
@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("-servers 0", "-servers: 0 is not a number from 1 to 7"),
        ("-servers=8", "-servers: 8 is not"),
        ("-servers three", "-servers: invalid int value"),
        ("-servers", "flag needs an argument: -servers"),
        ("-servers 3 -clients -1", "-clients: -1 is not a number from 0 to 20"),
        ("-servers 3 -node a -bind 127.0.0.9", "-node, -bind: "),
        ("-clients 1 -dev", "-dev"),
        ("-servers 3 -http-port=x", "-http-port"),
        ("-servers 3 -http-port=-1", "-http-port"),
        ("-stop a -kill b", "give one of them"),
        ("-stop=a -servers=3", "give one of them"),
        ("-start a -ui", "give one of them"),
    ],
)
def test_a_wrong_flag_of_a_cluster_is_named(rostra: Rostra, words: str, named: str) -> None:
    outcome = rostra("up", *Ports.free().flags(*(["http"] if "give" in named else [])), *words.split())
    assert (outcome.code, outcome.out, outcome.err.count("\n")) == (1, "", 1)
    assert named in outcome.err


def test_the_settings_that_the_cluster_decides_exist() -> None:
    assert set(RESERVED_SETTINGS) <= set(review([], {}).values)


def test_a_taken_port_of_any_node_is_named_before_one_starts(rostra: Rostra, tmp_path: Path) -> None:
    ports = Ports.free()
    with socket.socket(type=socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.3", ports.dns))
        outcome = rostra("up", "-servers=2", "-clients=1", f"-data-dir={tmp_path}", *ports.flags())
    assert (outcome.code, outcome.out, list(tmp_path.iterdir())) == (1, "", [])
    assert f"client-1 cannot use 127.0.0.3:{ports.dns}" in outcome.err
    assert "-dns-port" in outcome.err


def test_nodes_on_one_address_share_no_port() -> None:
    nodes = [Node(f"node-{number}", f"127.0.0.{number}", is_server=True) for number in range(1, 28)]
    ports = {"server": 8300, "http": 8500, "dns": 8600}
    moved = on_one_address(nodes, ports)
    assert {node.address for node in moved} == {"127.0.0.1"}
    assert len({node.endpoint(port) for node in moved for port in ports.values()}) == 27 * 3
    with pytest.raises(BadRequest, match="-http-port: node-2 would need port 65540"):
        on_one_address(nodes, {**ports, "http": 65_530})


def test_a_command_for_a_node_needs_a_cluster(rostra: Rostra) -> None:
    outcome = rostra("up", "-kill", "server-1", *Ports.free().flags("http"))
    assert (outcome.code, "you run no cluster" in outcome.err) == (1, True)
