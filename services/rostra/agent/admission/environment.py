"""The external dependencies of a node's admission code (wall clock and network), which tests can replace."""

from collections.abc import Awaitable, Callable
from datetime import datetime
from ssl import SSLContext
from typing import Final, NamedTuple

from rostra.agent.admission import exchange
from rostra.agent.admission.exchange import AdmissionResponse, Request
from rostra.agent.tls.material import utc_now


class Environment(NamedTuple):
    """The wall clock and the admission client. Sleeps and timeouts use the event loop's clock instead."""

    date: Callable[[], datetime] = utc_now
    """The wall clock, for certificates and invitations."""
    send: Callable[[str, SSLContext, str, Request | Callable[[bytes], Request]], Awaitable[AdmissionResponse]] = exchange.send_request
    """Sends one request to an admission port, and returns the response."""


REAL_ENVIRONMENT: Final = Environment()
