"""A taken default port opens only after it has stayed free."""

import asyncio
import errno
import socket

from rostra.agent.shared_ports import SharedPorts
from rostra.common.net.listening import OWN_PORTS, bind_port, listen_error
from rostra.common.taken_ports import TakenPorts, closed_listeners
from rostra.common.telemetry import troubles
from tests.support.ports import free_port
from tests.support.virtual_time import in_virtual_time


class Address:
    """One address of a listener, which another process has at first."""

    def __init__(self, taken: TakenPorts, host: str) -> None:
        self.is_free = False
        self.is_open = False
        taken.open_when_free(listen_error("DNS port", f"{host}:8600", OSError(errno.EADDRINUSE, "")), lambda: self.is_free, self.open)

    async def open(self) -> None:
        self.is_open = True


@in_virtual_time
async def test_an_owner_that_restarts_keeps_its_port():
    address = Address(TakenPorts(), "10.0.0.1")
    for is_free, seconds in [(True, 9), (False, 2)] * 3:
        address.is_free = is_free
        await asyncio.sleep(seconds)
    assert not address.is_open
    address.is_free = True
    await asyncio.sleep(12)
    assert (address.is_open, troubles.active()) == (True, [])


@in_virtual_time
async def test_a_listener_counts_as_taken_only_without_any_open_address():
    taken = TakenPorts()
    first, _ = Address(taken, "10.0.0.1"), Address(taken, "10.0.0.2")
    assert set(closed_listeners(troubles.active())) == {"DNS port"}
    first.is_free = True
    await asyncio.sleep(12)
    assert (closed_listeners(troubles.active()), len(troubles.active())) == ([], 1)
    await taken.close()
    troubles.forget_all()


def test_a_port_is_free_for_the_processes_that_may_share_it(tmp_path):
    binding = ("DNS port", "127.0.0.1", free_port(), socket.SOCK_DGRAM)
    with bind_port(*binding, reuse_port=True):
        assert (OWN_PORTS.is_free(*binding), OWN_PORTS.is_free(*binding, reuse_port=True)) == (False, True)
    first, second = (SharedPorts(tmp_path, "dns", name) for name in ("dns", "dns-2"))
    with first.port(*binding):
        assert (OWN_PORTS.is_free(*binding), second.is_free(*binding)) == (False, True)
    first.close()
    second.close()
