"""The server's state for one Watch stream: the capabilities of its client, its waiting requests, and the tokens of its subscriptions.

The *watcher* is the client, usually an agent. ``servicer`` handles its requests, and ``watch_stream`` orders the outgoing messages.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

from msgspec import Struct

from rostra.catalog.authorization.token_topics import TokenPublisher
from rostra.catalog.authorization.token_watches import SendTokens, StreamTokens, TokenWatches
from rostra.catalog.streams.backlog import Backlog
from rostra.catalog.streams.reports import Listener
from rostra.catalog.streams.watch_stream import Send, WatchState
from rostra.catalog.topics.kept_responses import Keeper
from rostra.common.loop.time_slices import TurnLimit
from rostra.common.model.consistency import Consistency
from rostra.common.model.history import LogPosition
from rostra.common.model.packed_instances import LAYOUT
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.v1 import catalog_stream_pb2


class Watcher:
    """One Watch stream."""

    def __init__(self, opening: catalog_stream_pb2.WatchRequest, wakes: TurnLimit, token_watches: TokenWatches) -> None:
        self.hello = opening.hello
        self.has_prompt_barriers = opening.prompt_barriers
        self.reads_packed = opening.packed_layout == LAYOUT
        self.wants_datacenters = opening.datacenters
        self.datacenters: catalog_stream_pb2.DatacenterList | None = None
        """The last list that was sent."""
        self.cluster_id = ""
        """The cluster ID that was sent to the watcher."""
        self.position: LogPosition | None = None
        """The last log position that the watcher knows. None for an older agent, which sends no position."""
        self.rollback_checks = 0
        """The number of an older agent's views that were compared with the leader's state, to detect a rollback of the log."""
        self.changed = asyncio.Event()
        """Wakes the task that sends on the stream."""
        self.backlog = Backlog()
        wake = partial(_wake, wakes, self.changed)
        self.session = WatchState(wake, prompt_barriers=opening.prompt_barriers, receipts=opening.receipts)
        """The subscriptions and the messages that wait to be sent."""
        self.listener = Listener(self.session.send_contact)
        """Schedules the heartbeats that report the server's freshness."""
        self.keeper = Keeper(self.session.enqueue)
        """The one-shot responses that the watcher has cached."""
        self.tokens = StreamTokens(token_watches, wake)
        """The tokens whose permissions the watcher has requested to watch."""
        self.barriers = 0
        self.done = False
        self.error: RostraError | None = None
        self.coming: set[int] = set()
        """The numbers of the subscriptions that wait in a queue, for a fresh state, or for the lookup of their token."""
        self.gathered: dict[Consistency, list[catalog_stream_pb2.Subscribe]] = {}
        """One-shot reads that will share the next wait for a fresh state."""
        self.waiting_bytes = 0
        """The memory of the one-shot reads that are batched or already wait for a fresh state."""
        self._tokens: dict[str, _WatchToken] = {}
        self._token_of: dict[int, str] = {}

    @property
    def is_quiet(self) -> bool:
        """Whether nothing is left to send, so that a watcher that has received ``outbox.sent`` messages is up to date."""
        return self.session.is_quiet and self.tokens.is_quiet

    def end(self, error: RostraError | None) -> None:
        """Signals the sending task to close the stream, with an error if one is given."""
        if not self.done:
            self.done, self.error = True, error
        self.coming.clear()
        self.changed.set()

    def take_tokens(self, request: catalog_stream_pb2.WatchTokens) -> None:
        """Starts and stops watching the tokens that the request names. Closes the stream if the request exceeds a limit."""
        try:
            self.tokens.take(request)
        except RostraError as error:
            self.end(error)

    def turn(self) -> Sequence[Send | SendTokens]:
        """Returns the messages to send now. Token states come first, so that no barrier response overtakes a change of permissions."""
        if (tokens := self.tokens.turn()) is not None:
            self.session.sent += 1
            if not self.tokens.is_quiet:
                return (tokens,)
        self.backlog.sent()
        return self.session.turn() if tokens is None else (tokens, *self.session.turn())

    def close(self) -> None:
        """Removes all subscriptions."""
        self.tokens.close()
        for token in self._tokens.values():
            token.stop()
        self.session.close()

    def refuse(self, number: int, error: RostraError) -> None:
        """Refuses a subscription after the lookup of its token, unless the watcher has cancelled it in the meantime."""
        if number in self.coming:
            self.coming.discard(number)
            self.session.refuse(number, error)

    def note(self, number: int, topic: Topic, secret: str, publisher: TokenPublisher, check_again: Callable[[Watcher, str], None]) -> None:
        """Records the token of a subscription. ``check_again`` is called when the token's permissions change."""
        self.forget(number)
        token = self._tokens.get(secret)
        if token is None:
            token = self._tokens[secret] = _WatchToken({}, publisher.listen(lambda: check_again(self, secret)))
        token.topics[number] = topic
        self._token_of[number] = secret

    def forget(self, number: int) -> None:
        """Stops tracking a subscription and its token, and cancels it if it is still pending."""
        self.coming.discard(number)
        secret = self._token_of.pop(number, None)
        if secret is not None:
            token = self._tokens[secret]
            del token.topics[number]
            if not token.topics:
                token.stop()
                del self._tokens[secret]

    def with_token(self, secret: str) -> Sequence[tuple[int, Topic]]:
        """Returns the number and topic of each subscription with this token."""
        return tuple(self._tokens[secret].topics.items()) if secret in self._tokens else ()


class _WatchToken(Struct, frozen=True):
    """The subscriptions of a stream that use one token. ``stop`` stops watching the token's permissions."""

    topics: dict[int, Topic]
    stop: Callable[[], None]


def _wake(wakes: TurnLimit, sender: asyncio.Event) -> None:
    if not sender.is_set():
        wakes.run(sender.set)
