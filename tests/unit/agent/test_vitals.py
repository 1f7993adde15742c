"""A process judges itself by effects."""

import asyncio
import socket

import pytest

from rostra.agent import own_ports
from rostra.agent.own_ports import OwnPorts
from rostra.agent.vitals import LAG_THRESHOLD_S, ClosedPorts, Vitals, lag_of_datacenters
from rostra.common.model.lag import Lag
from rostra.common.telemetry import troubles
from rostra.errors import NotServed
from tests.support.virtual_time import in_virtual_time


@in_virtual_time
async def test_a_lag_is_a_trouble_only_if_it_lasts_and_ends_with_it():
    lag, clock = None, asyncio.get_running_loop().time
    task = asyncio.create_task(Vitals({"unsynced": lambda: lag}).run())

    def present():
        return [each.details for each in troubles.active() if each.kind == "unsynced"]

    for _ in range(5):  # one outage after the other, each as long as a slow election
        lag = Lag(clock(), f"{NotServed('it is new')}.")
        await asyncio.sleep(LAG_THRESHOLD_S - 1)
        assert present() == []
    await asyncio.sleep(3.1)
    assert [text.partition("s. ")[2] for text in present()] == ["it is new."]
    lag = None
    await asyncio.sleep(2.1)
    assert present() == []
    task.cancel()
    await asyncio.wait([task])


def test_open_ports_are_checked_rarely_and_closed_ones_each_time():
    now, faults, checks = 0.0, [], []
    ports = ClosedPorts(lambda: checks.append(now) or faults, lambda: now)
    for now in range(0, 30, 2):
        faults = ["Closed."] if 9 < now < 19 else []
        assert ports.lag() == (Lag(12, "Closed.") if 12 <= now < 19 else None)
    assert checks == [0, 6, 12, 14, 16, 18, 20, 26]


def test_the_datacenter_with_the_oldest_views_is_named():
    class Views:
        def __init__(self, lag):
            self.health, self.lag = self, lambda: lag

    assert lag_of_datacenters([("east", Views(None))]) is None
    found = lag_of_datacenters([("east", Views(None)), ("west", Views(Lag(9))), ("north", Views(Lag(5, "Why.")))])
    assert found == Lag(5, "The datacenter is north. Why.")


@pytest.mark.parametrize("closed", ["TCP", "UDP"])
def test_a_closed_port_is_found_although_its_connections_stay(closed):
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(address := tcp.getsockname())
        with socket.create_connection(address), tcp.accept()[0], socket.socket(type=socket.SOCK_DGRAM) as of_client:
            of_client.bind(("127.0.0.1", 0))
            ports = OwnPorts()
            of_client.close()
            assert ports.faults() == []
            {"TCP": tcp, "UDP": udp}[closed].close()
            assert ports.faults() == [f"Closed: 127.0.0.1:{address[1]} ({closed})."]


def test_a_unix_socket_whose_file_was_removed_is_closed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with socket.create_server("door.sock", family=socket.AF_UNIX):
        ports = OwnPorts()
        assert ports.faults() == []
        (tmp_path / "door.sock").unlink()
        assert ports.faults() == ["Closed: door.sock."]


@pytest.mark.parametrize(("before", "after", "is_lost"), [(True, False, True), (False, False, False), (True, None, False)])
def test_only_a_network_that_was_there_can_be_lost(before, after, is_lost, monkeypatch):
    monkeypatch.setattr(own_ports, "_has_network", iter([before, after]).__next__)
    with socket.create_server(("0.0.0.0", 0)):
        assert ("lost its network" in "".join(OwnPorts().faults())) == is_lost
