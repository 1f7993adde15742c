"""HTTP/2 ping check: passing if the server responds to a PING frame (RFC 9113, section 6.7)."""

import asyncio

from rostra.common.model.catalog import CheckDefinition
from rostra.common.net.http_exchange import ExchangeError
from rostra.local.checks import http2
from rostra.local.checks.dialing import Dialer, DialError, Tls, reason, split_address
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical, passing


class H2PingCheck:
    """Connects, over TLS unless ``h2ping_plaintext`` is set, and sends a PING."""

    def __init__(self, definition: CheckDefinition, dialer: Dialer) -> None:
        self._address = definition.h2ping
        tls = Tls(not definition.tls_skip_verify, definition.tls_server_name, (http2.PROTOCOL,))
        self._tls = None if definition.h2ping_plaintext else tls
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S
        self._dialer = dialer

    async def run(self) -> Outcome:
        try:
            async with asyncio.timeout(self._timeout_s):
                await http2.ping(await self._dialer.connect(*split_address(self._address), self._tls))
        except (DialError, ExchangeError) as error:
            problem = str(error)
        except TimeoutError:
            problem = "i/o timeout"
        except OSError as error:
            problem = reason(error)
        else:
            return passing(f"HTTP2 ping {self._address}: Success")
        return critical(f"HTTP2 ping {self._address}: {problem}")
