"""Logs the deregistration of an unknown ID. HTTP returns 200 for it, so a client that has called the wrong agent sees no error."""

import logging
from collections.abc import Generator
from contextlib import contextmanager
from typing import Final, Literal

from rostra.errors import NotFound

log = logging.getLogger("rostra.agent")

MAX_LOGGED_LENGTH: Final = 256
"""A longer ID is shortened, because such a request needs no token."""


@contextmanager
def warning_if_unknown(kind: Literal["service", "check"], identifier: str) -> Generator[None]:
    """Logs a warning if the enclosed deregistration raises ``NotFound``, and passes the error on."""
    try:
        yield
    except NotFound:
        log.warning("cannot deregister an ID that is not registered on this node", extra={kind: identifier[:MAX_LOGGED_LENGTH]})
        raise
