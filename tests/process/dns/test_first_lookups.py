"""A server's separate DNS service, queried immediately after a write."""

import itertools
import signal
import socket
import time
from contextlib import suppress

import dns.exception
import dns.message
import pytest

from rostra.common.hints import COUNT_VALID_S
from tests.support.waiting import eventually

from ..harness.defaults import SOON_S
from ..harness.deployment import HOST

pytestmark = [pytest.mark.process, pytest.mark.ci]

SERVICES = 300


@pytest.mark.parametrize("names", [["s99.service", "s98.service", "s0.service"], ["host.node"]], ids=["services", "node"])
def test_the_first_lookups_of_a_name_reflect_the_write_before_them(start_six, names):
    """A change of a node with many services takes long to arrive. DNS is also paused, so that it finds the query and the change at once."""
    node = start_six()
    node.api.register("host", "10.0.0.1")
    operations = [{"Service": {"Verb": "set", "Node": "host", "Service": {"Service": f"s{number}"}}} for number in range(SERVICES)]
    for first in range(0, SERVICES, 60):
        node.api.put("/v1/txn", operations[first : first + 60]).raise_for_status()
    eventually(lambda: f"preloaded_services = {SERVICES + 1}" in node.cli("info"), SOON_S, "the preloading")
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(SOON_S)
        for number, name in enumerate(name for name in names for _ in range(3)):
            node.running["dns"].send(signal.SIGSTOP)
            node.api.register("host", address := f"10.0.1.{number}")
            client.sendto(dns.message.make_query(f"{name}.consul.", "A").to_wire(), (HOST, node.ports.dns))
            node.running["dns"].send(signal.SIGCONT)
            assert [str(record) for record in dns.message.from_wire(client.recv(4096)).answer[0]] == [address], name


def test_reused_results_and_denials_follow_each_write_and_end_when_the_catalog_hangs(start_six):
    node = start_six()
    node.api.ask("POST", "/v1/query", {"Name": "q", "Service": {"Service": "web"}}).raise_for_status()
    unknown = (f"unknown{number}" for number in itertools.count())
    for number in range(10):
        assert {node.dns.code(f"{next(unknown)}.{kind}.consul") for kind in ("node", "service") * 3} == {"NXDOMAIN"}
        node.api.register(f"new{number}", address := f"10.0.1.{number}", Service={"Service": f"new{number}"})
        assert [node.dns.addresses(f"new{number}.{kind}.consul") for kind in ("node", "service")] == [[address]] * 2
        node.api.register("host", address, Service={"Service": "web"})
        assert [node.dns.addresses("q.query.consul") for _ in range(5)] == [[address]] * 5

    def is_served(name):
        with suppress(dns.exception.Timeout):
            return node.dns.code(name, within_s=0.2) != "SERVFAIL"
        return False

    node.running["catalog"].send(signal.SIGSTOP)
    time.sleep(COUNT_VALID_S)
    assert [is_served(name) for name in ("q.query.consul", f"{next(unknown)}.node.consul", "host.node.consul")] == [False, False, True]
    node.running["catalog"].send(signal.SIGCONT)
