"""A leader's knowledge of one peer, and how much it may send to the peer (thesis sections 3.5 and 10.2.1).

- *Probe*: the match index is unknown. The leader sends one append at a time until one succeeds.
- *Replicate*: appends are pipelined. The next index is ahead of the acknowledgements, within a window.
- *Snapshot*: the entries that the peer needs are compacted. The leader sends only heartbeats until the peer has installed a snapshot.

A *round* is a number that the leader increments each time it sends appends; responses echo it. A *read round* is a heartbeat that confirms
leadership for waiting reads.
"""

import enum
import math
from collections import deque

from rostra.consensus.core.lease import promised_until


class PeerState(enum.Enum):
    """How a leader replicates to a peer."""

    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class Progress:
    """The leader's view of one peer. ``match_index`` never decreases, and ``next_index`` is always greater."""

    __slots__ = (
        "_inflight",
        "_inflight_bytes",
        "_max_inflight",
        "_max_inflight_bytes",
        "_probe_outstanding",
        "_since_round",
        "_took_s",
        "acked_round",
        "append_took_s",
        "awaited_index",
        "cannot_write",
        "contact_at",
        "delayed_since",
        "entries_sent",
        "heartbeat_took_s",
        "last_append_round",
        "leaving_at",
        "match_index",
        "next_index",
        "promised_until",
        "response_s",
        "sent_commit",
        "snapshot_index",
        "state",
        "verify",
    )

    def __init__(self, next_index: int, now: float, max_inflight: int, max_inflight_bytes: int) -> None:
        self.state = PeerState.PROBE
        self.match_index = 0
        self.next_index = next_index
        self.sent_commit = 0
        """The highest commit index that was announced to the peer."""
        self.awaited_index = 0
        """The highest index whose commit a request at the peer is waiting for."""
        self.delayed_since = math.inf
        """Since when entries or a commit index have been waiting to be sent to the peer."""
        self.snapshot_index = 0
        """The end of the snapshot that the peer is receiving, or has received. 0 if there was none, or if the connection broke since."""
        self.acked_round = 0
        """The highest round to which the peer has responded."""
        self.contact_at = now
        self.cannot_write = False
        """Whether the peer's last response said that its disk is full."""
        self.response_s = math.inf
        """Smoothed response time. Infinity until the first response, and after a read round that the peer did not respond to."""
        self.promised_until = -math.inf
        """Until when the peer has promised not to vote. The leader's lease consists of such promises."""
        self.last_append_round = 0
        self.verify = False
        """Whether an empty append at the end of the pipeline is due. Its response shows whether the entries have arrived."""
        self.leaving_at: int | None = None
        """Index of the configuration that removed this peer. None while it is a member."""
        self.entries_sent = 0
        self.append_took_s: float | None = None
        self.heartbeat_took_s: float | None = None
        """Time from sending to the latest response: to an append whose entries the peer has on disk, or to a heartbeat. The metrics reset
        both to None after reading them."""
        self._inflight: deque[tuple[int, int]] = deque()
        self._inflight_bytes = 0
        self._max_inflight = max_inflight
        self._max_inflight_bytes = max_inflight_bytes
        self._probe_outstanding = False
        self._since_round = 0
        """The last round that was sent before the last change of ``state``."""
        self._took_s: float | None = None

    @property
    def inflight(self) -> int:
        """The number of appends that are not acknowledged yet."""
        return len(self._inflight)

    def can_send(self) -> bool:
        """Whether an append may be sent now."""
        if self.state is PeerState.REPLICATE:
            return len(self._inflight) < self._max_inflight and self._inflight_bytes < self._max_inflight_bytes
        return self.state is PeerState.PROBE and not self._probe_outstanding

    def sent(self, round_: int, last_index: int, size: int, commit_index: int) -> None:
        """Records that an append with entries up to ``last_index`` is being sent. Without entries, ``last_index`` is ``next_index - 1``."""
        self.last_append_round = round_
        self.verify = False
        self.sent_commit = max(self.sent_commit, min(commit_index, last_index))
        if self.state is PeerState.PROBE:
            self._probe_outstanding = True
        elif last_index >= self.next_index:
            self.entries_sent += last_index + 1 - self.next_index
            self.next_index = last_index + 1
            self._inflight.append((last_index, size))
            self._inflight_bytes += size

    def on_response(self, round_: int, now: float, sent_at: float | None, promise_s: float) -> None:
        """Records that the peer responded to an append of this round, so it is alive and follows this leader."""
        self.contact_at = now
        self.acked_round = max(self.acked_round, round_)
        self._took_s = None if sent_at is None else now - sent_at
        if sent_at is not None:
            took_s = now - sent_at
            self.response_s = took_s if self.response_s == math.inf else self.response_s + (took_s - self.response_s) / 8
            self.promised_until = max(self.promised_until, promised_until(sent_at, promise_s))

    def matched(self, match_index: int) -> bool:
        """Records that the peer has everything up to ``match_index`` on disk. Returns True if the match index increased."""
        while self._inflight and self._inflight[0][0] <= match_index:
            self._inflight_bytes -= self._inflight.popleft()[1]
        has_advanced = match_index > self.match_index
        if has_advanced:
            self.match_index = match_index
            self.append_took_s = self._took_s
            self.next_index = max(self.next_index, match_index + 1)
        return has_advanced

    def conflicts(self, round_: int) -> bool:
        """Whether a rejection of that round is relevant. It is not if the append was sent before the last change of state."""
        return round_ > self._since_round and self.state is not PeerState.SNAPSHOT

    def on_heartbeat_response(self, round_: int) -> None:
        """Handles a heartbeat response that left the match index unchanged. Appends sent before that round may be lost. A probe is
        repeated. For a pipeline, an empty append checks whether the entries arrived, since a slow disk delays acknowledgements too."""
        self.heartbeat_took_s = self._took_s
        if round_ <= self.last_append_round:
            return
        self._probe_outstanding = False
        self.verify = self.state is PeerState.REPLICATE and self.match_index + 1 < self.next_index

    def become_probe(self, next_index: int, round_: int, *, wait: bool = False) -> None:
        """Returns to one append at a time. ``round_`` is the last round that was sent. With ``wait``, the probe is sent only after the
        peer's next response."""
        self.state = PeerState.PROBE
        self.next_index = max(next_index, self.match_index + 1)
        self._probe_outstanding = wait
        self._forget_inflight(round_)

    def become_replicate(self, round_: int) -> None:
        """Starts to pipeline after the match index, which is now known."""
        self.state = PeerState.REPLICATE
        self.next_index = self.match_index + 1
        self._forget_inflight(round_)

    def become_snapshot(self, snapshot_index: int, round_: int) -> None:
        """Waits until the peer has installed a snapshot."""
        self.state = PeerState.SNAPSHOT
        self.snapshot_index = snapshot_index
        self._forget_inflight(round_)

    def _forget_inflight(self, round_: int) -> None:
        self._inflight.clear()
        self._inflight_bytes = 0
        self._since_round = round_
