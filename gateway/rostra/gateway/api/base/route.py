"""A route, and the table that finds it.

In a path that ends in ``{NAME}``, the name is the whole rest of the path, slashes included. Something may follow it, as in
``{NAME}/execute``: then only paths with that ending belong to the route.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final, TypeAlias, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.first_use import first_use
from rostra.common.listener.rates import Operation
from rostra.common.model.topics import TopicKind
from rostra.gateway.api.base.permissions import Right
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.request import Parameters, Request, check_namespace, check_partition
from rostra.gateway.http.response import HttpResponse, StreamedResponse
from rostra.gateway.reads.plain import KeyForm
from rostra.gateway.reads.read import Read
from rostra.gateway.settings import Limits

T = TypeVar("T")
Handler: TypeAlias = Callable[[Request], Awaitable[HttpResponse | StreamedResponse]]
PrepareRead: TypeAlias = Callable[[Request], Read | KeyForm | None]
"""Prepares a read from the request alone. Returns None if the request needs the handler."""
Check: TypeAlias = Callable[[Request], None]

SHORT_BYTES: Final = 1024
JSON_TYPE: Final = "application/json"
TEXT_TYPE: Final = "text/plain"
PAYLOAD_TYPE: Final = "application/octet-stream"
ANSWERS_JSON: Final = (JSON_TYPE,)
DEFAULT_PLACE: Final = (check_partition, check_namespace)
"""The checks that refuse a partition or a namespace other than the default."""
UNKNOWN_NAME: Final = {404: "The name in the path is unknown."}
OLD_SERVERS: Final = {501: "The servers have an older version."}
LARGE_BODY: Final = {413: "The body is too large, or has too many items."}


class Rated(enum.Enum):
    """How requests count for the rate limits (``rostra.common.listener.rates``)."""

    ALWAYS = enum.auto()
    """As a read or as a write."""
    UNLESS_CACHED = enum.auto()
    """With ``?cached``, Consul's agent answers itself, and so do the views here."""
    OPERATOR = enum.auto()
    NEVER = enum.auto()
    """For what needs no server, and for renewals."""


class Route(Struct, frozen=True):
    """One method of one path. A request is answered by the read that ``read`` returns. Without ``read``, or if it returns None, ``handle``
    answers it."""

    method: str
    path: str
    summary: str
    handle: Handler
    permissions: Sequence[Right]
    """What the token of a request needs. There is no default, so that no route is open by mistake."""
    parameters: Sequence[str] = ()
    read: PrepareRead | None = None
    permissions_if: tuple[Callable[[Request], bool], Sequence[Right]] | None = None
    """A condition, and the permissions that a request needs instead if it meets it."""
    checks: Sequence[Check] = ()
    """They refuse invalid parameters before ``handle`` or ``read`` gets the request."""
    rated: Rated = Rated.ALWAYS
    read_shared_by: TopicKind | None = None
    """Tokens with the same visible set for this kind share what ``read`` returns. It must then check no right, and need no other set."""
    is_question: bool = False
    """It changes nothing, although its method is not GET."""
    is_queued: bool = False
    """It uses the write queue, although its path does not do so at every gateway."""
    version: Callable[[], object] | None = None
    """Returns a value that changes before the response does, or None if unknown. While it stays the same, the last response is reused."""
    read_view: Callable[[Request], Read | None] | None = None
    """Prepares the read of a key that is requested repeatedly."""
    is_trivial: bool = False
    """Its handler costs less than waiting for a time slice, whatever the size of the cluster."""
    answers_unchecked: bool = False
    """If no server can check the token, the request goes on with the permissions ``UNCHECKED``. The handler must then read no views."""

    body: type[Struct] | None = None
    is_list: bool = False
    """Whether the body is a list of ``body``."""
    body_type: str = ""
    """The media type of a body that is not JSON."""
    body_limit: Callable[[Limits], BodyLimit] = lambda limits: BodyLimit(limits.body_bytes)
    streams_body: bool = False
    """The body may have any length. The handler receives it as ``Request.stream``."""

    responses: Sequence[str] = ()
    """The media types of the response. By default it is JSON for GET, and other methods answer without a body."""
    refusals: Mapping[int, str] = {}
    """Statuses besides those that every route has, with their meaning."""
    verdicts: Mapping[int, str] = {}
    """Statuses that are a result and not an error."""
    needs_one_of: Sequence[str] = ()
    """A request must have one of these parameters."""
    descriptions: Mapping[str, str] = {}
    """For parameters that do not mean what they usually do."""
    takes_pretty: bool = True
    """False for JSON with a fixed layout."""

    def permissions_for(self, request: Request) -> Sequence[Right]:
        return self.permissions_if[1] if self.permissions_if is not None and self.permissions_if[0](request) else self.permissions

    def operation(self, query: bytes) -> Operation | None:
        """What a request with this query counts as for the rate limits; None if it does not count."""
        if self.rated is Rated.NEVER:
            return None
        if self.rated is Rated.OPERATOR:
            return Operation.OPERATOR
        if self.method != "GET" and not self.is_question:
            return Operation.WRITE
        parameters = Parameters(query.decode("latin-1"))
        if self.rated is Rated.UNLESS_CACHED and "cached" in parameters:
            return None
        return Operation.STALE_READ if "stale" in parameters else Operation.READ

    @property
    def media_types(self) -> Sequence[str]:
        """``responses``, or its default."""
        return self.responses or (ANSWERS_JSON if self.method == "GET" else ())

    def is_long(self, body: bytes) -> bool:
        """Whether this body may take so long to convert that it must wait for its turn (``rostra.common.loop.time_slices``). Nothing may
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
    """The routes, by path. It begins empty, because some endpoints describe the table that they are in."""

    def __init__(self) -> None:
        self._groups: list[list[Route]] = []
        self._later: dict[str, tuple[list[Route], Callable[[], Iterable[Route]]]] = {}
        """The groups that are still empty, by the pattern of their paths."""
        self.by_path: dict[str, dict[str, Route]] = {}
        """Prefix to method to route, without the routes that need an ending."""
        self._by_ending: dict[str, dict[str, dict[str, Route]]] = {}
        """Prefix to ending to method to route."""

    @property
    def routes(self) -> list[Route]:
        """All routes, in the order of their addition. Raises ``Unavailable`` if some cannot be loaded."""
        for paths in tuple(self._later):
            self._load(paths)
        return [route for group in self._groups for route in group]

    def add(self, routes: Iterable[Route]) -> None:
        self._groups.append([])
        self._fill(self._groups[-1], routes)

    def add_later(self, paths: str, load: Callable[[], Iterable[Route]]) -> None:
        """Calls ``load`` at the first search for a path whose beginning matches the pattern ``paths``."""
        self._groups.append([])
        self._later[paths] = self._groups[-1], load

    def _load(self, paths: str) -> None:
        group, load = self._later[paths]
        with first_use("this part of the API"):
            self._fill(group, load())
        del self._later[paths]

    def _fill(self, group: list[Route], routes: Iterable[Route]) -> None:
        for route in map(_completed, routes):
            group.append(route)
            if route.ending:
                self._by_ending.setdefault(route.prefix, {}).setdefault(route.ending, {})[route.method] = route
            else:
                self.by_path.setdefault(route.prefix, {})[route.method] = route

    def route(self, method: str, path: str) -> Route | None:
        """The route of a request with this decoded path."""
        found = self.find(path)
        return found[1].get(method) if found is not None else None

    def _methods(self, prefix: str, path: str) -> Mapping[str, Route]:
        """The routes for ``path`` among those of a prefix with endings, by method."""
        endings, tail = self._by_ending[prefix], path[len(prefix) :]
        return next((methods for ending, methods in endings.items() if tail.endswith(ending)), self.by_path[prefix])

    def find(self, path: str) -> tuple[str, Mapping[str, Route]] | None:
        """The prefix that serves ``path``, and its routes by method. An exact match has precedence, then the longest prefix that ends in a
        slash. Raises ``Unavailable`` if its routes cannot be loaded."""
        exact = self.by_path.get(path)
        if exact is not None:
            return path, exact
        end = path.rfind("/")
        while end > 0:
            prefix = path[: end + 1]
            if prefix in self.by_path:
                return prefix, self._methods(prefix, path) if prefix in self._by_ending else self.by_path[prefix]
            end = path.rfind("/", 0, end)
        for paths in self._later:
            if re.match(paths, path):
                self._load(paths)
                return self.find(path)
        return None


def _completed(route: Route) -> Route:
    """The route with its checks in front of all that gets a request, and with ``?pretty`` if it shows JSON."""
    if route.method == "GET" and JSON_TYPE in route.media_types and route.takes_pretty and "pretty" not in route.parameters:
        route = replace(route, parameters=(*route.parameters, "pretty"))
    if not route.checks:
        return route

    def checked(step: Callable[[Request], T]) -> Callable[[Request], T]:
        def run(request: Request) -> T:
            for check in route.checks:
                check(request)
            return step(request)

        return run

    return replace(route, handle=checked(route.handle), read=route.read and checked(route.read))


def allow(methods: Mapping[str, Route]) -> bytes:
    """The ``Allow`` header, in Consul's order."""
    return ",".join(["OPTIONS", *(method for method in ("GET", "POST", "PUT", "DELETE") if method in methods)]).encode()
