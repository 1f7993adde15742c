"""Cache invalidation for the responses to one-shot reads, which agents keep (docs/design/views.md#answers-in-an-outage). Pure.

An agent identifies each cached response by a number, its *mark*. The server remembers only the topic and the index of each response. When
the topic next changes, it sends one ``KeptNotice`` on the agent's Watch stream and forgets the response.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, TypeAlias

from rostra.common.model.topics import Topic
from rostra.common.role_clients.messages import ALL_MARKS, KeptNotice

MAX_OF_STREAM: Final = 32_768
"""The maximum number of tracked responses for one stream. This is more than an agent's cache can hold."""
MAX_OF_SERVER: Final = 262_144
"""The maximum number for all streams, which takes about 100 MB. Beyond either limit, the oldest response is forgotten."""


class Keeper:
    """The responses that the client of one stream has cached. ``notify`` sends a notice to that client."""

    __slots__ = ("notify", "responses")

    def __init__(self, notify: Callable[[KeptNotice], None]) -> None:
        self.notify = notify
        self.responses: OrderedDict[int, Topic] = OrderedDict()
        """The topic of each response by its mark, the oldest first."""


_Response: TypeAlias = tuple[Keeper, int]


class KeptResponses:
    """The cached responses of all streams. Callers must pass normalized topics."""

    def __init__(self) -> None:
        self._by_topic: dict[Topic, dict[_Response, int]] = {}
        self._by_age: OrderedDict[_Response, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self._by_age)

    def add(self, keeper: Keeper, mark: int, topic: Topic, index: int) -> None:
        """Remembers a response that includes the changes up to ``index``. It replaces an earlier one with that mark."""
        if mark in keeper.responses:
            self._remove(keeper, mark)
        elif len(keeper.responses) >= MAX_OF_STREAM:
            self._forget(keeper, next(iter(keeper.responses)))
        elif len(self._by_age) >= MAX_OF_SERVER:
            self._forget(*next(iter(self._by_age)))
        response = (keeper, mark)
        keeper.responses[mark] = topic
        self._by_age[response] = None
        self._by_topic.setdefault(topic, {})[response] = index

    def changed(self, topic: Topic, index: int) -> None:
        """Invalidates the responses that are older than this change. A lagging server may apply a change that a response already
        includes."""
        if (responses := self._by_topic.get(topic)) is not None:
            for keeper, mark in [response for response, shown in responses.items() if shown < index]:
                self._remove(keeper, mark)
                keeper.notify(KeptNotice(mark, changed_index=index))

    def forget_all(self) -> None:
        """Invalidates all responses. Called when the state is replaced, because it is then unknown which topics changed."""
        for keeper in {keeper for keeper, _ in self._by_age}:
            keeper.responses.clear()
            keeper.notify(KeptNotice(ALL_MARKS))
        self._by_topic.clear()
        self._by_age.clear()

    def close(self, keeper: Keeper) -> None:
        """Forgets the responses of a stream that has closed."""
        for mark in tuple(keeper.responses):
            self._remove(keeper, mark)

    def _forget(self, keeper: Keeper, mark: int) -> None:
        self._remove(keeper, mark)
        keeper.notify(KeptNotice(mark))

    def _remove(self, keeper: Keeper, mark: int) -> None:
        topic = keeper.responses.pop(mark)
        responses = self._by_topic[topic]
        del responses[keeper, mark], self._by_age[keeper, mark]
        if not responses:
            del self._by_topic[topic]
