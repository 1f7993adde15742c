"""Sockets that listeners listen on."""

import os
import socket
from pathlib import Path

import pytest

from rostra.common.listener import grpc_listener
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.net.listening import Ownership, bind_path, bind_port
from rostra.common.rpc.handlers import Handlers
from rostra.common.taken_ports import TakenPorts
from rostra.errors import AddressTaken, Unavailable
from tests.support.ports import free_port


def test_a_unix_socket_has_its_permissions_before_anybody_can_connect(tmp_path: Path) -> None:
    path = tmp_path / "a.sock"
    with bind_path("HTTP socket", str(path), Ownership.of(str(os.getuid()), str(os.getgid()), "0660")):
        assert path.stat().st_mode & 0o777 == 0o660
        with socket.socket(socket.AF_UNIX) as client, pytest.raises(ConnectionRefusedError):
            client.connect(str(path))


def test_a_dead_socket_is_replaced_and_nothing_else_is(tmp_path: Path) -> None:
    path = str(tmp_path / "a.sock")
    bind_path("HTTP socket", path, Ownership()).close()
    with bind_path("HTTP socket", path, Ownership()) as living:
        living.listen()
        with pytest.raises(AddressTaken, match=r"^HTTP socket .*/a\.sock: another process is listening on it$"):
            bind_path("HTTP socket", path, Ownership())
    (tmp_path / "b.sock").write_text("precious")
    with pytest.raises(Unavailable, match="the path exists and is not a socket"):
        bind_path("HTTP socket", str(tmp_path / "b.sock"), Ownership())
    assert (tmp_path / "b.sock").read_text() == "precious"
    with pytest.raises(Unavailable, match="No such file or directory"):
        bind_path("HTTP socket", str(tmp_path / "none" / "a.sock"), Ownership())
    with pytest.raises(Unavailable, match="exceeds the limit of 107 bytes"):
        bind_path("HTTP socket", "/" + "a" * 107, Ownership())


async def test_a_grpc_port_that_nobody_asked_for_may_be_taken(tmp_path: Path) -> None:
    with bind_port("other", "127.0.0.1", 0, socket.SOCK_STREAM) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        with pytest.raises(AddressTaken, match=f"gRPC port: cannot listen on {address}: Address already in use"):
            await GrpcListener("gRPC port", [address], Handlers(), {}).start()
        listener = GrpcListener("gRPC port", [address, f"unix:{tmp_path}/a.sock"], Handlers(), {}, if_taken=TakenPorts())
        await listener.start()
        assert (tmp_path / "a.sock").stat().st_mode & 0o777 == 0o600
        second = GrpcListener("gRPC port", [f"unix:{tmp_path}/a.sock"], Handlers(), {}, if_taken=TakenPorts())
        with pytest.raises(AddressTaken):
            await second.start()
        await second.stop()
        assert (tmp_path / "a.sock").exists()
        await listener.stop()
        assert not (tmp_path / "a.sock").exists()


async def test_a_grpc_port_may_be_taken_in_the_last_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    port, check_port, taken = free_port(), grpc_listener._refuse_taken_port, list[socket.socket]()

    def check_too_early(listener: str, address: str) -> None:
        check_port(listener, address)
        taken.append(bind_port("other", "127.0.0.1", port, socket.SOCK_STREAM))
        taken[0].listen()

    monkeypatch.setattr(grpc_listener, "_refuse_taken_port", check_too_early)
    listener = GrpcListener("gRPC port", [f"127.0.0.1:{port}"], Handlers(), {}, if_taken=TakenPorts())
    await listener.start()
    await listener.stop()
    taken[0].close()
