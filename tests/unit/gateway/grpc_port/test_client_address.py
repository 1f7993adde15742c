"""The address that selects a client's virtual node."""

import pytest

from rostra.errors import BadRequest
from rostra.gateway.grpc_port.client_address import client_address


@pytest.mark.parametrize(
    ("text", "address"),
    [("10.0.0.7:4711", "10.0.0.7"), ("::ffff:10.0.0.7", "10.0.0.7"), ("[FD00::7]:4711", "fd00::7"), ("fe80::7%eth0", "fe80::7")],
)
def test_every_spelling_of_an_address_selects_the_same_node(text: str, address: str) -> None:
    assert client_address("peer", text, {}) == client_address("X-Real-IP", "10.9.9.9", {"x-real-ip": text}) == address


@pytest.mark.parametrize(("source", "peer"), [("", "10.0.0.7"), ("X-Real-IP", "10.0.0.7"), ("peer", "unix:")])
def test_a_client_without_an_address_uses_the_shared_node(source: str, peer: str) -> None:
    assert client_address(source, peer, {"x-forwarded-for": "10.0.0.8"}) == ""


@pytest.mark.parametrize("text", ["", "unknown", "10.0.0.7,", "::"])
def test_a_header_without_an_address_is_an_error(text: str) -> None:
    with pytest.raises(BadRequest, match="X-Real-IP"):
        client_address("X-Real-IP", "10.9.9.9", {"x-real-ip": text})
