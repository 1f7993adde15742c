"""``0.0.0.0`` at a listener for clients includes IPv6, but never depends on it."""

import errno
import socket
from typing import Any

import pytest

from rostra.common.net import listening
from rostra.errors import AddressTaken, Unavailable


@pytest.mark.parametrize(
    ("addresses", "implies"),
    [("0.0.0.0", True), ("0.0.0.0 unix:///run/a", True), ("0.0.0.0 ::1", False), ("0.0.0.0 ::", False), ("127.0.0.1", False)],
)
def test_a_list_with_ipv6_addresses_of_its_own_means_only_those(addresses: str, implies: bool) -> None:
    assert listening.implies_ipv6(addresses.split()) is implies


def test_a_machine_without_ipv6_has_no_such_socket(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    def unsupported(*_: Any) -> None:
        raise OSError(errno.EAFNOSUPPORT, "no")

    monkeypatch.setattr(socket, "socket", unsupported)
    assert listening.OWN_PORTS.implied_port("HTTP port", ["0.0.0.0"], 8500, socket.SOCK_STREAM) is None
    assert not caplog.records
    with pytest.raises(Unavailable, match=r"HTTP port: cannot listen on \[::\]:8500: Address family not supported"):
        listening.bind_port("HTTP port", "::", 8500, socket.SOCK_STREAM)


def test_a_port_that_is_taken_on_ipv6_is_only_a_warning(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    def taken(*_: Any, **__: Any) -> None:
        raise AddressTaken("in use")

    monkeypatch.setattr(listening, "has_ipv6", lambda: True)
    monkeypatch.setattr(listening, "bind_port", taken)
    assert listening.OWN_PORTS.implied_port("HTTP port", ["0.0.0.0"], 8500, socket.SOCK_STREAM) is None
    assert caplog.messages == ["in use; serving IPv4 only"]
