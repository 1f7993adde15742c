"""Publishes what tokens may do, as topics. Watch streams follow those of their subscriptions, and agents of version 0.2 subscribe."""

from __future__ import annotations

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

KEEP_S: Final = 60.0
"""How long a topic without watchers keeps its publisher."""
MAX_NEW: Final = 4096
"""After this many new publishers, those without watchers are dropped at once. A caller can ask about any number of unknown tokens."""


class TokenPublisher(Publisher):
    """The topic of one token."""

    expiry: asyncio.TimerHandle | None = None
    """Renews the topic when the token expires. The leader removes its record later, or not at all without a quorum."""

    def cancel_expiry(self) -> None:
        if self.expiry is not None:
            self.expiry.cancel()


class TokenTopics:
    """``index`` returns the log index of the last change of access control."""

    def __init__(self, access: AccessControl, index: Callable[[], int]) -> None:
        self._access = access
        self._index = index
        self._publishers: dict[str, TokenPublisher] = {}
        self._dependents: Dependents[TokenPublisher] = Dependents()
        self._idle_since: dict[str, float] = {}
        self._trim_at = MAX_NEW
        self._preparing: set[asyncio.Task[None]] = set()

    def open(self, secret_digest: bytes) -> TokenPublisher:
        """The publisher for the token whose secret has this digest. Creates it if there is none. Listen to it before the next call."""
        topic = token_topic(secret_digest)
        publisher = self._publishers.get(topic.name)
        if publisher is None:
            if len(self._publishers) >= self._trim_at:
                self.sweep(0.0, keep_s=-math.inf)
                self._trim_at = len(self._publishers) + MAX_NEW
            publisher = self._publishers[topic.name] = TokenPublisher(topic, self._index(), (), encode_entry)
            self._dependents.note(publisher, (topic.name,))
            self._renew(publisher, publisher.index, is_new=True)
        return publisher

    def changed(self, index: int, keys: Collection[str] | None) -> None:
        """Publishes what a change of access control means for the tokens. ``keys`` are those of ``ACCESS_TOPIC``; None: everything."""
        for publisher in self._dependents.of(keys):
            self._renew(publisher, index, is_new=keys is None)

    def sweep(self, now: float, keep_s: float = KEEP_S) -> None:
        """Drops publishers that had no watcher for ``keep_s``."""
        for name, publisher in tuple(self._publishers.items()):
            if publisher.watched:
                self._idle_since.pop(name, None)
            elif now - self._idle_since.setdefault(name, now) >= keep_s:
                publisher.cancel_expiry()
                self._dependents.remove(publisher)
                del self._publishers[name], self._idle_since[name]

    def _renew(self, publisher: TokenPublisher, index: int, *, is_new: bool = False) -> None:
        """Publishes the present state of a token. If one of its policies is long and has to be read first, this happens a little later."""
        try:
            grants = self._access.grants_now(bytes.fromhex(publisher.topic.name))
        except NotReady:
            task = asyncio.get_running_loop().create_task(self._renew_later(publisher), name="catalog: long policy")
            self._preparing.add(task)
            task.add_done_callback(self._preparing.discard)
            return
        token = self._access.token_now(bytes.fromhex(publisher.topic.name))
        links = frozenset() if token is None else self._access.linked_ids(token)
        self._dependents.note(publisher, (publisher.topic.name, *links))
        publisher.cancel_expiry()
        if grants is not None and grants.token.expiration_time_ns:
            left_s = (grants.token.expiration_time_ns - self._access.clock_ns()) / 1e9
            publisher.expiry = asyncio.get_running_loop().call_later(left_s, self._renew, publisher, 0)
        if is_new or index <= publisher.index:
            publisher.reset(self._index(), () if grants is None else [Entry("", index, grants)])
        else:
            publisher.publish(index, [Entry("", index, grants)])

    async def _renew_later(self, publisher: TokenPublisher) -> None:
        await self._access.prepare(bytes.fromhex(publisher.topic.name))
        if self._publishers.get(publisher.topic.name) is publisher:
            self._renew(publisher, self._index(), is_new=True)
