"""Publishes the grants (policies and roles) of each watched token as a topic.

A Watch stream follows these topics for the tokens of its subscriptions. A topic's *publisher* holds its current entry and notifies its
listeners of changes.
"""

import asyncio
import math
from collections.abc import Callable, Collection
from typing import Final

from rostra.catalog.authorization.access_control import AccessControl
from rostra.catalog.authorization.dependents import Dependents
from rostra.catalog.topics.publisher import Publisher
from rostra.catalog.topics.topic_parts import encode_entry
from rostra.common.model.topics import Entry, token_topic
from rostra.errors import NotReady

IDLE_TIMEOUT_S: Final = 60.0
"""How long a topic without watchers keeps its publisher."""
MAX_NEW_PUBLISHERS: Final = 4096
"""After this many new publishers, those without watchers are dropped immediately. A caller can request any number of unknown tokens."""


class TokenPublisher(Publisher):
    """The topic of one token."""

    expiry: asyncio.TimerHandle | None = None
    """The timer that republishes the topic when the token expires. The leader removes the record only later, and only with a quorum."""

    def cancel_expiry(self) -> None:
        if self.expiry is not None:
            self.expiry.cancel()


class TokenTopics:
    """The publishers of all watched tokens. ``index`` returns the log index of the last ACL change."""

    def __init__(self, access: AccessControl, index: Callable[[], int]) -> None:
        self._access = access
        self._index = index
        self._publishers: dict[str, TokenPublisher] = {}
        self._dependents: Dependents[TokenPublisher] = Dependents()
        """The publishers, indexed by the keys of the token, policies and roles that each depends on."""
        self._idle_since: dict[str, float] = {}
        self._trim_at = MAX_NEW_PUBLISHERS
        self._preparing: set[asyncio.Task[None]] = set()

    def open(self, secret_digest: bytes) -> TokenPublisher:
        """Returns the publisher for the token whose secret has this digest, creating it if necessary.

        Add a listener before the next call, which may drop publishers without one.
        """
        topic = token_topic(secret_digest)
        publisher = self._publishers.get(topic.name)
        if publisher is None:
            if len(self._publishers) >= self._trim_at:
                self.sweep(0.0, keep_s=-math.inf)
                self._trim_at = len(self._publishers) + MAX_NEW_PUBLISHERS
            publisher = self._publishers[topic.name] = TokenPublisher(topic, self._index(), (), encode_entry)
            self._dependents.note(publisher, (topic.name,))
            self._republish(publisher, publisher.index, is_new=True)
        return publisher

    def changed(self, index: int, keys: Collection[str] | None) -> None:
        """Republishes the tokens that an ACL change affects. ``keys`` are the changed keys of ``ACCESS_TOPIC``, or None for all."""
        for publisher in self._dependents.of(keys):
            self._republish(publisher, index, is_new=keys is None)

    def sweep(self, now: float, keep_s: float = IDLE_TIMEOUT_S) -> None:
        """Drops publishers that had no watcher for ``keep_s``."""
        for name, publisher in tuple(self._publishers.items()):
            if publisher.watched:
                self._idle_since.pop(name, None)
            elif now - self._idle_since.setdefault(name, now) >= keep_s:
                publisher.cancel_expiry()
                self._dependents.remove(publisher)
                del self._publishers[name], self._idle_since[name]

    def _republish(self, publisher: TokenPublisher, index: int, *, is_new: bool = False) -> None:
        """Publishes the current state of a token. If a long policy must be parsed first, a background task publishes it afterwards. With
        ``is_new``, or without a newer index, it replaces the topic's content instead of sending a change."""
        try:
            grants = self._access.grants_now(bytes.fromhex(publisher.topic.name))
        except NotReady:
            task = asyncio.get_running_loop().create_task(self._republish_after_parsing(publisher), name="catalog: long policy")
            self._preparing.add(task)
            task.add_done_callback(self._preparing.discard)
            return
        token = self._access.token_now(bytes.fromhex(publisher.topic.name))
        links = frozenset() if token is None else self._access.linked_ids(token)
        self._dependents.note(publisher, (publisher.topic.name, *links))
        publisher.cancel_expiry()
        if grants is not None and grants.token.expiration_time_ns:
            left_s = (grants.token.expiration_time_ns - self._access.clock_ns()) / 1e9
            publisher.expiry = asyncio.get_running_loop().call_later(left_s, self._republish, publisher, 0)
        if is_new or index <= publisher.index:
            publisher.reset(self._index(), () if grants is None else [Entry("", index, grants)])
        else:
            publisher.publish(index, [Entry("", index, grants)])

    async def _republish_after_parsing(self, publisher: TokenPublisher) -> None:
        await self._access.prepare(bytes.fromhex(publisher.topic.name))
        if self._publishers.get(publisher.topic.name) is publisher:
            self._republish(publisher, self._index(), is_new=True)
