"""Cache invalidation for the responses to one-shot reads, which agents keep (docs/design/views.md#answers-in-an-outage). Pure.

An agent identifies each cached response by a number, its *mark*. The server remembers only the topic and the index of each response. When
the topic next changes, it sends one ``KeptNotice`` on the agent's Watch stream and forgets the response.
"""

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from rostra.common.model.topics import Topic
from rostra.common.role_clients.messages import ALL_MARKS, KeptNotice

MAX_PER_STREAM: Final = 32_768
"""The maximum number of tracked responses for one stream. This is more than an agent's cache can hold."""
MAX_PER_SERVER: Final = 262_144
"""The maximum number for all streams, which takes about 100 MB. Beyond either limit, the oldest response is forgotten."""


class ClientCache:
    """The responses that the client of one stream has cached. ``notify`` sends a notice to that client."""

    __slots__ = ("notify", "responses")

    def __init__(self, notify: Callable[[KeptNotice], None]) -> None:
        self.notify = notify
        self.responses: OrderedDict[int, Topic] = OrderedDict()
        """The topic of each response by its mark, the oldest first."""


type _Response = tuple[ClientCache, int]


class KeptResponses:
    """The cached responses of all streams. Callers must pass normalized topics."""

    def __init__(self) -> None:
        self._by_topic: dict[Topic, dict[_Response, int]] = {}
        self._by_age: OrderedDict[_Response, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self._by_age)

    def add(self, cache: ClientCache, mark: int, topic: Topic, index: int) -> None:
        """Remembers a response that includes the changes up to ``index``. It replaces an earlier one with that mark."""
        if mark in cache.responses:
            self._remove(cache, mark)
        elif len(cache.responses) >= MAX_PER_STREAM:
            self._forget(cache, next(iter(cache.responses)))
        elif len(self._by_age) >= MAX_PER_SERVER:
            self._forget(*next(iter(self._by_age)))
        response = (cache, mark)
        cache.responses[mark] = topic
        self._by_age[response] = None
        self._by_topic.setdefault(topic, {})[response] = index

    def changed(self, topic: Topic, index: int) -> None:
        """Invalidates the responses that are older than this change. A lagging server may apply a change that a response already
        includes."""
        if (responses := self._by_topic.get(topic)) is not None:
            for cache, mark in [response for response, response_index in responses.items() if response_index < index]:
                self._remove(cache, mark)
                cache.notify(KeptNotice(mark, changed_index=index))

    def forget_all(self) -> None:
        """Invalidates all responses. Called when the state is replaced, because it is then unknown which topics changed."""
        for cache in {cache for cache, _ in self._by_age}:
            cache.responses.clear()
            cache.notify(KeptNotice(ALL_MARKS))
        self._by_topic.clear()
        self._by_age.clear()

    def close(self, cache: ClientCache) -> None:
        """Forgets the responses of a stream that has closed."""
        for mark in tuple(cache.responses):
            self._remove(cache, mark)

    def _forget(self, cache: ClientCache, mark: int) -> None:
        self._remove(cache, mark)
        cache.notify(KeptNotice(mark))

    def _remove(self, cache: ClientCache, mark: int) -> None:
        topic = cache.responses.pop(mark)
        responses = self._by_topic[topic]
        del responses[cache, mark], self._by_age[cache, mark]
        if not responses:
            del self._by_topic[topic]
