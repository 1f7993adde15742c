"""The state of one Watch stream: what it sends next, its tokens, and its end."""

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
from rostra.common.model.history import Place
from rostra.common.model.packed_instances import LAYOUT
from rostra.common.model.topics import Topic
from rostra.errors import RostraError
from rostra.v1 import catalog_stream_pb2


class Watcher:
    """One Watch stream. ``cluster_id`` is the one that the watcher was told. ``place`` is the last one that it has; None if it named none.
    ``doubts`` counts the views of such a watcher that were compared with the leader's state."""

    def __init__(self, opening: catalog_stream_pb2.WatchRequest, wakes: TurnLimit, token_watches: TokenWatches) -> None:
        self.hello = opening.hello
        self.has_prompt_barriers = opening.prompt_barriers
        self.reads_packed = opening.packed_layout == LAYOUT
        self.wants_datacenters = opening.datacenters
        self.datacenters: catalog_stream_pb2.DatacenterList | None = None
        """The last list that was sent."""
        self.cluster_id = ""
        self.place: Place | None = None
        self.doubts = 0
        self.changed = asyncio.Event()
        self.backlog = Backlog()
        wake = partial(_wake, wakes, self.changed)
        self.session = WatchState(wake, prompt_barriers=opening.prompt_barriers, receipts=opening.receipts)
        self.listener = Listener(self.session.tell_contact)
        self.keeper = Keeper(self.session.answer)
        self.tokens = StreamTokens(token_watches, wake)
        self.barriers = 0
        self.done = False
        self.error: RostraError | None = None
        self.coming: set[int] = set()
        """Subscriptions that wait for their turn or for a fresh state, or whose token is being looked for."""
        self.gathered: dict[Consistency, list[catalog_stream_pb2.Subscribe]] = {}
        """Questions that will share the next wait for a fresh state."""
        self.waiting_bytes = 0
        """Memory of the questions that are gathered, or wait for a fresh state."""
        self._tokens: dict[str, _WatchToken] = {}
        self._token_of: dict[int, str] = {}

    @property
    def is_quiet(self) -> bool:
        """Whether a watcher that has received all ``session.sent`` messages is up to date."""
        return self.session.is_quiet and self.tokens.is_quiet

    def end(self, error: RostraError | None) -> None:
        """Ends the stream, with an error if one is given."""
        if not self.done:
            self.done, self.error = True, error
        self.coming.clear()
        self.changed.set()

    def take_tokens(self, request: catalog_stream_pb2.WatchTokens) -> None:
        """Ends the stream if the request exceeds a limit."""
        try:
            self.tokens.take(request)
        except RostraError as error:
            self.end(error)

    def turn(self) -> Sequence[Send | SendTokens]:
        """The messages to send now. Tokens come first, so that no barrier passes a change of permissions."""
        if (tokens := self.tokens.turn()) is not None:
            self.session.sent += 1
            if not self.tokens.is_quiet:
                return (tokens,)
        self.backlog.sent()
        return self.session.turn() if tokens is None else (tokens, *self.session.turn())

    def close(self) -> None:
        """Ends all subscriptions."""
        self.tokens.close()
        for token in self._tokens.values():
            token.stop()
        self.session.close()

    def refuse(self, number: int, error: RostraError) -> None:
        """Refuses a subscription whose token was looked for."""
        if number in self.coming:
            self.coming.discard(number)
            self.session.refuse(number, error)

    def note(self, number: int, topic: Topic, secret: str, publisher: TokenPublisher, check_again: Callable[[Watcher, str], None]) -> None:
        """Notes the token of a subscription. ``check_again`` is called when its permissions change."""
        self.forget(number)
        token = self._tokens.get(secret)
        if token is None:
            token = self._tokens[secret] = _WatchToken({}, publisher.listen(lambda: check_again(self, secret)))
        token.topics[number] = topic
        self._token_of[number] = secret

    def forget(self, number: int) -> None:
        """Forgets the token of a subscription that ends."""
        self.coming.discard(number)
        secret = self._token_of.pop(number, None)
        if secret is not None:
            token = self._tokens[secret]
            del token.topics[number]
            if not token.topics:
                token.stop()
                del self._tokens[secret]

    def with_token(self, secret: str) -> Sequence[tuple[int, Topic]]:
        """The subscriptions with this token."""
        return tuple(self._tokens[secret].topics.items()) if secret in self._tokens else ()


class _WatchToken(Struct, frozen=True):
    """A token that some subscriptions of a stream have. ``stop`` ends the watch of its permissions."""

    topics: dict[int, Topic]
    stop: Callable[[], None]


def _wake(wakes: TurnLimit, sender: asyncio.Event) -> None:
    if not sender.is_set():
        wakes.run(sender.set)
