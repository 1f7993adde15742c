"""A route, and the table that finds it.

In a path that ends in ``{NAME}``, the name is the whole rest of the path, slashes included. Something may follow it, as in
``{NAME}/execute``: then only paths with that ending belong to the route.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, Final, TypeAlias

from msgspec import Struct

from rostra.gateway.api.base.commands import CommandEndpoint
from rostra.gateway.http.answer import Answer, StreamedAnswer
from rostra.gateway.http.request import Request
from rostra.gateway.reads.key_get import KeyGet
from rostra.gateway.reads.read import Read

SHORT_BYTES: Final = 1024
JSON_TYPE: Final = "application/json"
PAYLOAD_TYPE: Final = "application/octet-stream"
Handler: TypeAlias = Callable[[Request], Awaitable[Answer | StreamedAnswer]]
PrepareRead: TypeAlias = Callable[[Request], Read | KeyGet | None]
"""Prepares a read from the request alone. Returns None if the request needs the handler."""


class Route(Struct, frozen=True):
    """One method of one path. A request is answered by the read that ``read`` returns. Without ``read``, or if it returns None, ``handle``
    answers it."""

    method: str
    path: str
    summary: str
    handle: Handler | None = None
    read: PrepareRead | None = None
    parameters: Sequence[str] = ()
    body: type[Struct] | None = None
    is_list: bool = False
    """Whether the body is a list of ``body``."""
    media_type: str = JSON_TYPE
    streams_body: bool = False
    """The body may have any length. The handler receives it as ``Request.stream``."""
    command: CommandEndpoint[Any] | None = None
    """The endpoint behind ``handle``, if its work is one command."""

    def is_long(self, body: bytes) -> bool:
        """Whether this body may take so long to convert that it must wait for its turn (``rostra.common.rpc.time_slices``). Nothing may
        wait between the turn and the conversion."""
        return self.body is not None and len(body) > SHORT_BYTES

    @property
    def prefix(self) -> str:
        """The path in front of ``{NAME}``."""
        return self.path.partition("{")[0]

    @property
    def ending(self) -> str:
        """The path behind ``{NAME}``; usually empty."""
        return self.path.partition("}")[2]


class Table:
    """The routes, by path."""

    def __init__(self, routes: Sequence[Route]) -> None:
        self.routes = tuple(routes)

    @cached_property
    def by_path(self) -> Mapping[str, Mapping[str, Route]]:
        """Prefix to method to route, without the routes that need an ending."""
        found: dict[str, dict[str, Route]] = {}
        for route in self.routes:
            if not route.ending:
                found.setdefault(route.prefix, {})[route.method] = route
        return found

    @cached_property
    def _by_ending(self) -> Mapping[str, Mapping[str, Mapping[str, Route]]]:
        """Prefix to ending to method to route."""
        found: dict[str, dict[str, dict[str, Route]]] = {}
        for route in self.routes:
            if route.ending:
                found.setdefault(route.prefix, {}).setdefault(route.ending, {})[route.method] = route
        return found

    def _methods(self, prefix: str, path: str) -> Mapping[str, Route]:
        """The routes for ``path`` among those of its prefix, by method."""
        endings = self._by_ending.get(prefix)
        if endings is None:
            return self.by_path[prefix]
        tail = path[len(prefix) :]
        return next((methods for ending, methods in endings.items() if tail.endswith(ending)), self.by_path[prefix])

    def find(self, path: str) -> tuple[str, Mapping[str, Route]] | None:
        """The prefix that serves ``path``, and its routes by method. An exact match has precedence, then the longest prefix that ends in a
        slash."""
        exact = self.by_path.get(path)
        if exact is not None:
            return path, exact
        end = path.rfind("/")
        while end > 0:
            prefix = path[: end + 1]
            if prefix in self.by_path:
                return prefix, self._methods(prefix, path)
            end = path.rfind("/", 0, end)
        return None


def allow(methods: Mapping[str, Route]) -> bytes:
    """The ``Allow`` header, in Consul's order."""
    return ",".join(["OPTIONS", *(method for method in ("GET", "POST", "PUT", "DELETE") if method in methods)]).encode()
