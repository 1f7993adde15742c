"""A server's separate DNS service, queried immediately after a write."""

import signal
import socket

import dns.message
import pytest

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
