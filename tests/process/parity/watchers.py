"""Blocking calls and watches that stay open during random writes. After each write, each must have the result of a new read."""

import queue
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

import grpc

from tests.support.waiting import Stopwatch

from .comparison import MismatchError
from .contract import METHODS, copy_of, name_of, options_field, set_fields
from .results import CLOCKS, THINNED
from .wire import Agent

WAKE_S: Final = 10.0
WAIT_MS: Final = 600_000
"""Longer than a test, so that only a change ends a blocking call."""
_NOT_CONTENT: Final = ("ReadMeta", "WatchPosition", "Coordinate")
"""By the contract, a coordinate wakes nothing."""


class Watcher:
    """Follows one result in a thread, as an application would."""

    def __init__(self, agent: Agent, method: str, request: Any, token: str | None) -> None:
        self.method = method
        self._agent = agent
        self._request = request
        self._token = token
        self._results: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._call: Any = None
        self._is_closed = False
        self._thread = threading.Thread(target=self._follow, daemon=True)
        self._thread.start()
        self._known = self._results.get()

    @property
    def has_ended(self) -> bool:
        return isinstance(self._known, grpc.StatusCode)

    def close(self) -> None:
        self._is_closed = True
        while self._thread.is_alive():
            self._call.cancel()
            self._thread.join(0.1)

    def catch_up(self) -> bool:
        """Waits until the watcher has the current result, and returns whether that has changed."""
        before, watch = self._known, Stopwatch()
        while (current := self._read()) != self._known:
            if not watch.is_within(WAKE_S):
                lines = set(str(current).splitlines()) ^ set(str(self._known).splitlines())
                raise MismatchError(self.method, self._request, f"did not wake for {sorted(lines)}")
            with suppress(queue.Empty):
                while self._known != current:
                    self._known = self._results.get(timeout=0.2)
        return self._known != before

    def _read(self) -> Any:
        try:
            return _content(self._agent.call(self.method, self._request, self._token))
        except grpc.RpcError as error:
            return error.code()

    def _follow(self) -> None:
        try:
            for result in self._streamed() if METHODS[self.method].server_streaming else self._polled():
                self._results.put(_content(result))
        except grpc.RpcError as error:
            self._results.put(error.code())

    def _start(self, request: Any) -> Any:
        self._call = self._agent.stub(self.method, "unary_stream")(request, metadata=self._agent.metadata(self._token))
        return self._call

    def _polled(self) -> Iterator[Any]:
        """Stops at a response without a new index, so that a call that never blocks cannot pass by polling."""
        request, previous = copy_of(self._request), None
        while request != previous and not self._is_closed:
            (response,) = self._start(request)
            yield response
            previous = copy_of(request)
            if name := options_field(self.method):
                getattr(request, name).wait_index = getattr(response, "summary", response).meta.index
                getattr(request, name).wait_ms = WAIT_MS
            else:
                request.known.CopyFrom(response.service)
                request.timeout_ms = WAIT_MS

    def _streamed(self) -> Iterator[Any]:
        keys: dict[bytes, Any] = {}
        events: list[Any] = []
        for message in self._start(self._request):
            if hasattr(message, "changed"):
                keys = {key: each for key, each in keys.items() if key not in message.removed} | {
                    each.key: each for each in message.changed
                }
                yield type(message)(changed=[keys[key] for key in sorted(keys)], present=True, may_hide=message.may_hide)
            elif hasattr(message, "events"):
                events += message.events
                yield type(message)(events=events[-256:], may_hide=message.may_hide)
            else:
                yield message


def _content(response: Any) -> Any:
    response = copy_of(response)
    for message, field in list(set_fields(response)):
        if CLOCKS.fullmatch(name_of(field)) or (field.message_type and field.message_type.name in _NOT_CONTENT):
            message.ClearField(field.name)
        elif name_of(field) == THINNED:
            del message.steps[:-1]
    return response
