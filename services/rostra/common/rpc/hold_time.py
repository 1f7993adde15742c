"""The hold time: how long a request waits for a leader (``rpc_hold_timeout``). It is also the longest wait for a running process to
respond."""

from typing import Final

HOLD_S: Final = 7.0
"""The default, the same as Consul's."""

MAX_READ_HOLD_S: Final = 7.0
"""The longest hold time of a read, once its process has had a leader. A failed read is how a lock client learns of a partition, and a rival
can hold its lock after 20 s: 5 s for gossip, and the lock delay. Noticing the outage takes up to 5 s, and the client's retries 6 s."""

RESPONSE_MARGIN_S: Final = 3.0


def call_limit_s(hold_s: float) -> float:
    """Returns the timeout for a call that the server may hold for ``hold_s``.

    The timeout is longer than the hold time, so that the server's own error can arrive. A short hold time does not shorten it, because the
    server also needs time for the work itself.
    """
    return max(hold_s, HOLD_S) + RESPONSE_MARGIN_S
