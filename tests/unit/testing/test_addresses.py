"""Addresses of agents in tests."""

import socket
from itertools import islice

import pytest

from rostra.testing.addresses import DEFAULT_PORTS, Ports, addresses


def test_each_agent_has_an_address_of_its_own_until_the_network_is_used_up() -> None:
    found = list(islice(addresses("127.34.5.0/24"), 254))
    assert len(set(found)) == 254
    assert all(address.startswith("127.34.5.") and not address.endswith((".0", ".255")) for address in found)


@pytest.mark.parametrize("network", ["10.0.0.0/8", "127.34.0.0/25", "127.0.0.0/7", "localhost", "127.34.0.1/16"])
def test_a_network_must_be_a_large_part_of_loopback(network: str) -> None:
    with pytest.raises(ValueError, match=network):
        next(addresses(network))


def test_an_agent_has_the_usual_ports_unless_one_is_taken() -> None:
    host = next(addresses("127.34.0.0/16"))
    assert Ports.free(host) == DEFAULT_PORTS
    with socket.create_server((host, DEFAULT_PORTS.http)):
        ports = Ports.free(host)
    assert ports.http != DEFAULT_PORTS.http
    assert ports.dns == DEFAULT_PORTS.dns
    assert f"-http-port={ports.http}" in ports.flags()
