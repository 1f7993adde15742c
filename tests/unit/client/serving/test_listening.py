"""Searching for the server's sockets changes nothing in the process."""

import fcntl
import os
import socket
import struct
from pathlib import Path

import pytest

from rostra.client.serving.listening import process_sockets

LOCK = "hhqqi"
"""``struct flock``."""


def test_it_finds_the_listening_socket_and_leaves_all_descriptors_as_they_are(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as other, (tmp_path / "database").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        socket.setdefaulttimeout(1)
        try:
            found = {each.fileno(): each.getsockname() for each in process_sockets()}
        finally:
            socket.setdefaulttimeout(None)
        assert found[server.fileno()] == server.getsockname()
        assert other.fileno() not in found
        assert os.get_blocking(other.fileno())
        assert [path.resolve() for path in Path("/proc/self/fd").iterdir()].count(tmp_path / "database") == 1
        holder = fcntl.fcntl(file, fcntl.F_OFD_GETLK, struct.pack(LOCK, fcntl.F_WRLCK, 0, 0, 0, 0))
        assert struct.unpack(LOCK, holder)[-1] == os.getpid()


def test_each_socket_has_the_name_of_its_own_family(tmp_path_factory: pytest.TempPathFactory) -> None:
    """gRPC listens on IPv6 sockets, even for an IPv4 address."""
    with (
        socket.create_server(("::ffff:127.0.0.1", 0), family=socket.AF_INET6, dualstack_ipv6=True) as mapped,
        socket.create_server(str(tmp_path_factory.mktemp("u") / "s"), family=socket.AF_UNIX) as unix,
    ):
        found = {each.fileno(): each.getsockname() for each in process_sockets()}
        assert [found[each.fileno()] for each in (mapped, unix)] == [mapped.getsockname(), unix.getsockname()]
