"""The hold time: how long a request waits for a leader (``rpc_hold_timeout``), and at most for the response of a running process."""

from __future__ import annotations

from typing import Final

HOLD_S: Final = 7.0
"""The default, the same as Consul's."""

RESPONSE_S: Final = 3.0


def call_limit_s(hold_s: float) -> float:
    """The time limit of a call that the server may hold for ``hold_s``. It is longer, so that the server's own error arrives. A short hold
    time does not shorten it, because the work of a server takes its time too."""
    return max(hold_s, HOLD_S) + RESPONSE_S
