"""What a forked child does with its parent's event loops. ``tests/process/client`` has real forks."""

import socket
from contextlib import closing

from rostra.client import forks


def test_a_child_gives_up_the_sockets_of_its_parents_loop(monkeypatch):
    monkeypatch.setattr(forks, "_selectors", {})
    monkeypatch.setattr(forks, "_inherited", [])
    inherited, server = socket.socketpair()
    with inherited, server, closing(forks.new_loop()) as loop:
        loop.add_reader(inherited, lambda: None)
        forks._leave_loops_to_parent()
        assert not loop.remove_reader(inherited)
        assert server.recv(1, socket.MSG_DONTWAIT) == b""
