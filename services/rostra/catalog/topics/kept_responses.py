"""Tells watchers once that a response that they keep has changed (docs/design/views.md#answers-in-an-outage).

The server remembers only a name and an index for each response, until the next change of that name. Pure.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, TypeAlias

from rostra.common.model.topics import Topic
from rostra.common.role_clients.messages import ALL_MARKS, KeptNotice

MAX_OF_STREAM: Final = 32_768
"""Most answers of one stream. That is more than fit into the memory that a hub has for them."""
MAX_OF_SERVER: Final = 262_144
"""Most answers of all streams. They take about 100 MB. Beyond either limit, the oldest is forgotten."""


class Keeper:
    """The responses that the watcher of one stream keeps. ``tell`` sends it a notice."""

    __slots__ = ("responses", "tell")

    def __init__(self, tell: Callable[[KeptNotice], None]) -> None:
        self.tell = tell
        self.responses: OrderedDict[int, Topic] = OrderedDict()
        """By mark, the oldest first."""


_Response: TypeAlias = tuple[Keeper, int]


class KeptResponses:
    """The responses of all streams. Topics are normalized."""

    def __init__(self) -> None:
        self._by_topic: dict[Topic, dict[_Response, int]] = {}
        self._by_age: OrderedDict[_Response, None] = OrderedDict()

    def __len__(self) -> int:
        return len(self._by_age)

    def add(self, keeper: Keeper, mark: int, topic: Topic, index: int) -> None:
        """Remembers a response that shows the changes up to ``index``. It replaces an earlier one with that mark."""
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
        """Takes a change. A server that lags may apply one that a response already shows."""
        if (responses := self._by_topic.get(topic)) is not None:
            for keeper, mark in [response for response, shown in responses.items() if shown < index]:
                self._remove(keeper, mark)
                keeper.tell(KeptNotice(mark, changed_index=index))

    def forget_all(self) -> None:
        """Called when the state is replaced, so that its changes are unknown."""
        for keeper in {keeper for keeper, _ in self._by_age}:
            keeper.responses.clear()
            keeper.tell(KeptNotice(ALL_MARKS))
        self._by_topic.clear()
        self._by_age.clear()

    def close(self, keeper: Keeper) -> None:
        """Forgets the responses of a stream that has ended."""
        for mark in tuple(keeper.responses):
            self._remove(keeper, mark)

    def _forget(self, keeper: Keeper, mark: int) -> None:
        self._remove(keeper, mark)
        keeper.tell(KeptNotice(mark))

    def _remove(self, keeper: Keeper, mark: int) -> None:
        topic = keeper.responses.pop(mark)
        responses = self._by_topic[topic]
        del responses[keeper, mark], self._by_age[keeper, mark]
        if not responses:
            del self._by_topic[topic]
