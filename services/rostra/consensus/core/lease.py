"""The leader lease (thesis section 6.4.1). It relies on explicit promises, not on assumptions about the followers' timeouts.

Each append response promises that its sender grants no vote for some time after it received the request. The leader does not know when
the request was received, only when it sent the request, which is earlier. So the lease starts at the *send* time. It lasts for 0.9 times
the promise, which allows for clocks whose rates differ by a tenth. The lease holds while the promises of a quorum hold: no other server
can be elected, because any two quorums share a voter.
"""

from collections import OrderedDict

CLOCK_RATE_MARGIN = 0.9
"""The part of a promise that a leader relies on."""


class SendTimes:
    """The send time of each round, kept for as long as a response to the round is useful."""

    def __init__(self, keep_s: float) -> None:
        self._keep_s = keep_s
        self._sent_at: OrderedDict[int, float] = OrderedDict()

    def sent(self, round_: int, now: float) -> None:
        """Records that round ``round_`` is being sent now."""
        self._sent_at[round_] = now
        while self._sent_at and next(iter(self._sent_at.values())) < now - self._keep_s:
            self._sent_at.popitem(last=False)

    def sent_at(self, round_: int) -> float | None:
        """Returns the send time of the round; None if it is too old to matter."""
        return self._sent_at.get(round_)


def promised_until(sent_at: float, promise_s: float) -> float:
    """Returns the time until which a leader may rely on one voter's promise."""
    return sent_at + promise_s * CLOCK_RATE_MARGIN
