"""What a node's side of admission takes from outside the process, so that a test can give its own."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from ssl import SSLContext
from typing import Final, NamedTuple

from rostra.agent.admission import exchange
from rostra.agent.admission.exchange import AdmissionResponse, Request
from rostra.agent.tls.material import utc_now


class Environment(NamedTuple):
    """Pauses and timeouts use the clock of the event loop."""

    date: Callable[[], datetime] = utc_now
    """The wall clock, for certificates and invitations."""
    ask: Callable[[str, SSLContext, str, Request | Callable[[bytes], Request]], Awaitable[AdmissionResponse]] = exchange.ask
    """The way to an admission port."""


REAL: Final = Environment()
