"""The server's state for one Watch stream: the capabilities of its client, its waiting requests, and the tokens of its subscriptions.

The *watcher* is the client, usually an agent. ``servicer`` handles its requests, and ``watch_stream`` orders the outgoing messages.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from msgspec import Struct

from rostra.catalog.authorization.token_topics import TokenPublisher
from rostra.catalog.authorization.token_watches import SendTokens, StreamTokens, TokenWatches
from rostra.catalog.streams.backlog import Backlog
from rostra.catalog.streams.reports import ReportRecipient
from rostra.catalog.streams.watch_stream import Send, WatchState
from rostra.catalog.topics.kept_responses import ClientCache
from rostra.common.loop.time_slices import TurnLimit
from rostra.common.model.consistency import Consistency
from rostra.common.model.log_position import LogPosition
from rostra.common.model.packed_instances import LAYOUT
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.v1 import catalog_stream_pb2


class Watcher:
    """One Watch stream."""

    def __init__(self, opening: catalog_stream_pb2.WatchRequest, wakes: TurnLimit, token_watches: TokenWatches) -> None:
        self.has_prompt_barriers = opening.prompt_barriers
        """Whether a barrier response may overtake a topic's new snapshot, and key subscriptions that arrived in a batch."""
        self.reads_packed = opening.packed_layout == LAYOUT
        """Whether the watcher can decode this version of rostra's compact encoding."""
        self.wants_datacenters = opening.datacenters
        self.datacenters: catalog_stream_pb2.DatacenterList | None = None
        """The last list that was sent."""
        self.position: LogPosition | None = None
        """The last log position that the watcher knows. None if it has not requested log positions."""
        self.changed = asyncio.Event()
        """Wakes the task that sends on the stream."""
        self.backlog = Backlog()
        """The memory that the watcher's requests occupy. The stream is not read while it is full."""
        wake = partial(_wake, wakes, self.changed)
        self.outbox = WatchState(wake, prompt_barriers=opening.prompt_barriers, receipts=opening.receipts)
        """The subscriptions and the messages that wait to be sent."""
        self.report_recipient = ReportRecipient(self.outbox.send_contact)
        """Schedules the heartbeats that report the server's freshness."""
        self.client_cache = ClientCache(self.outbox.enqueue)
        """The responses to one-shot reads (reads without a subscription) that the watcher has cached."""
        self.tokens = StreamTokens(token_watches, wake)
        """The tokens whose permissions the watcher has requested to watch."""
        self.pending_barriers = 0
        self.done = False
        self.error: RostraError | None = None
        self.pending_subscriptions: set[int] = set()
        """The numbers of the subscriptions that wait in a queue, for a fresh state, or for the lookup of their token."""
        self.batched_reads: dict[Consistency, list[catalog_stream_pb2.Subscribe]] = {}
        """One-shot reads that will share the next wait for a fresh state."""
        self.waiting_bytes = 0
        """The memory of the one-shot reads that are batched or already wait for a fresh state."""
        self._subscription_tokens: dict[str, _WatchToken] = {}
        self._secret_by_subscription: dict[int, str] = {}

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send, so that a watcher that has received ``outbox.sent`` messages is up to date."""
        return self.outbox.is_quiet and self.tokens.is_quiet

    def end(self, error: RostraError | None) -> None:
        """Signals the sending task to close the stream, with an error if one is given."""
        if not self.done:
            self.done, self.error = True, error
        self.pending_subscriptions.clear()
        self.changed.set()

    def handle_watch_tokens(self, request: catalog_stream_pb2.WatchTokens) -> None:
        """Starts and stops watching the tokens that the request names. Closes the stream if the request exceeds a limit."""
        try:
            self.tokens.handle(request)
        except RostraError as error:
            self.end(error)

    def turn(self) -> Sequence[Send | SendTokens]:
        """Returns the messages to send now. Token states come first, so that no barrier response overtakes a change of permissions."""
        if (tokens := self.tokens.turn()) is not None:
            self.outbox.sent += 1
            if not self.tokens.is_quiet:
                return (tokens,)
        self.backlog.sent()
        return self.outbox.turn() if tokens is None else (tokens, *self.outbox.turn())

    def close(self) -> None:
        """Removes all subscriptions."""
        self.tokens.close()
        for token in self._subscription_tokens.values():
            token.stop()
        self.outbox.close()

    def refuse(self, number: int, error: RostraError) -> None:
        """Refuses a subscription after the lookup of its token, unless the watcher has cancelled it in the meantime."""
        if number in self.pending_subscriptions:
            self.pending_subscriptions.discard(number)
            self.outbox.refuse(number, error)

    def track_token(
        self, number: int, topic: Topic, secret: str, publisher: TokenPublisher, reauthorize: Callable[[Watcher, str], None]
    ) -> None:
        """Records the token of a subscription. ``reauthorize`` is called when the token's permissions change."""
        self.untrack(number)
        token = self._subscription_tokens.get(secret)
        if token is None:
            token = self._subscription_tokens[secret] = _WatchToken({}, publisher.listen(lambda: reauthorize(self, secret)))
        token.topics[number] = topic
        self._secret_by_subscription[number] = secret

    def untrack(self, number: int) -> None:
        """Stops tracking a subscription and its token, and cancels it if it is still pending."""
        self.pending_subscriptions.discard(number)
        secret = self._secret_by_subscription.pop(number, None)
        if secret is not None:
            token = self._subscription_tokens[secret]
            del token.topics[number]
            if not token.topics:
                token.stop()
                del self._subscription_tokens[secret]

    def subscriptions_with_token(self, secret: str) -> Sequence[tuple[int, Topic]]:
        """Returns the number and topic of each subscription with this token."""
        return tuple(self._subscription_tokens[secret].topics.items()) if secret in self._subscription_tokens else ()


class _WatchToken(Struct, frozen=True):
    """The subscriptions of a stream that use one token. ``stop`` stops watching the token's permissions."""

    topics: dict[int, Topic]
    stop: Callable[[], None]


def _wake(wakes: TurnLimit, sender: asyncio.Event) -> None:
    if not sender.is_set():
        wakes.run(sender.set)
