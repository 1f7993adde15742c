"""UDP check: critical if the host reports the port as unreachable. Any response is passing, and so is no response, because many services do
not respond to an unknown datagram."""

import asyncio
from typing import Any, Final

from rostra.common.model.addresses import host_port
from rostra.common.model.catalog import CheckDefinition
from rostra.local.checks.dialing import Dialer, DialError, reason, split_address
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical, passing

PROBE: Final = b"rostra health check"
"""Content of the datagram. There is no probe to which every UDP service responds, so the text at least names the sender."""


class UdpCheck:
    """Sends one datagram and waits for a response or an error. After an error, tries the next address of the host."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer) -> None:
        self._address = definition.udp
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S
        self._dialer = dialer

    async def run(self) -> Outcome:
        deadline = asyncio.get_running_loop().time() + self._timeout_s
        try:
            host, port = split_address(self._address, "udp")
            async with asyncio.timeout_at(deadline):
                addresses = await self._dialer.addresses(host)
        except DialError as error:
            return critical(str(error).replace("dial tcp", "dial udp"))
        except TimeoutError:
            return critical(f"dial udp: lookup {host}: i/o timeout")
        failures = []
        for address in addresses:
            try:
                async with asyncio.timeout_at(deadline):
                    await _exchange(address, port)
            except TimeoutError:
                pass
            except OSError as error:
                failures.append(f"read udp {host_port(address, port)}: {reason(error)}")
                continue
            return passing(f"UDP connect {self._address}: Success")
        return critical(failures[0])


class _Waiter(asyncio.DatagramProtocol):
    """``response`` is done after the first datagram or error."""

    def __init__(self) -> None:
        self.response: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: Any) -> None:
        if not self.response.done():
            self.response.set_result(None)

    def error_received(self, exc: Exception) -> None:
        if not self.response.done():
            self.response.set_exception(exc)


async def _exchange(address: str, port: int) -> None:
    transport, waiter = await asyncio.get_running_loop().create_datagram_endpoint(_Waiter, remote_addr=(address, port))
    try:
        transport.sendto(PROBE)
        await waiter.response
    finally:
        transport.abort()
