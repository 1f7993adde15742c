"""``Route`` describes one endpoint of the HTTP API, and ``Table`` finds the route for a path.

In a path that ends in ``{NAME}``, the name is the whole rest of the path, slashes included. A suffix may follow it, as in
``{NAME}/execute``: then only paths with that suffix match the route. A ``Read`` is a request that is prepared for the views, and a
``KeyReadTemplate`` one for reading keys directly from the catalog. Both can be cached for later requests.
"""

import enum
import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.first_use import first_use, load
from rostra.common.listener.rates import Operation
from rostra.common.model.topics import TopicKind
from rostra.gateway.api.base.permissions import Requirement
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.request import Parameters, Request, check_namespace, check_partition
from rostra.gateway.http.response import HttpResponse, StreamedResponse
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.templates import KeyReadTemplate
from rostra.gateway.settings import Limits

type Handler = Callable[[Request], Awaitable[HttpResponse | StreamedResponse]]
type PrepareRead = Callable[[Request], Read | KeyReadTemplate | None]
"""Prepares a read from the request alone, so that it can be served without the route's handler. Returns None if the handler is needed."""
type Version = Callable[[Request], object]
"""Returns a value that changes before the response does, or None if that is unknown. The request has no token or permissions yet."""
type RequestCheck = Callable[[Request], None]

SHORT_BODY_BYTES: Final = 1024
JSON_TYPE: Final = "application/json"
TEXT_TYPE: Final = "text/plain"
PAYLOAD_TYPE: Final = "application/octet-stream"
JSON_ONLY: Final = (JSON_TYPE,)
TENANCY_CHECKS: Final = (check_partition, check_namespace)
"""The checks that refuse a partition or a namespace other than the default."""
UNKNOWN_NAME: Final = {404: "The name in the path was not found."}
OLD_SERVERS: Final = {501: "Not all servers support this request."}
LARGE_BODY: Final = {413: "The body is too large, or has too many items."}


class RateLimiting(enum.Enum):
    """How requests count for the rate limits (``rostra.common.listener.rates``)."""

    ALWAYS = enum.auto()
    """As a read or as a write."""
    UNLESS_CACHED = enum.auto()
    """Not with ``?cached``. Consul's agent serves such requests itself, and so do the views here."""
    OPERATOR = enum.auto()
    """As an operator's request, whether it reads or writes."""
    NEVER = enum.auto()
    """For requests that need no server, and for session renewals."""


class Route(Struct, frozen=True):
    """One HTTP method on one path. If ``read`` is set and returns a prepared read, that read serves the request. Otherwise ``handle``
    does."""

    method: str
    path: str
    summary: str
    handle: Handler
    permissions: Sequence[Requirement]
    """What the token of a request needs. There is no default, so that no route is open by mistake."""
    parameters: Sequence[str] = ()
    read: PrepareRead | None = None
    permissions_if: tuple[Callable[[Request], bool], Sequence[Requirement]] | None = None
    """A condition, and the permissions that replace ``permissions`` for a request that meets it."""
    checks: Sequence[RequestCheck] = ()
    """Functions that reject invalid parameters before ``handle`` or ``read`` gets the request."""
    rated: RateLimiting = RateLimiting.ALWAYS
    read_shared_by: TopicKind | None = None
    """If set, requests share the result of ``read`` if their tokens may read the same records of this topic kind. ``read`` must then check
    no permission, and must not depend on what a token may read of other kinds. The route's ``permissions`` must only hide records."""
    is_read_only: bool = False
    """Whether the route changes nothing, although its method is not GET."""
    is_queued: bool = False
    """Whether requests wait in the write queue, which limits concurrent writes, although the path is not in ``router.QUEUED_PATHS``. It is
    for routes that write to the servers only at some gateways."""
    version: Version | None = None
    """What the response depends on, usually a method of ``Versions``. While it stays the same, the last response is reused for the same
    URL, body, token and permissions. The handler must then not use the client's address, or headers other than those in ``response_key``.
    If the route has ``read`` too, this applies only to small reads of keys, and to requests that need a task."""
    read_view: Callable[[Request], Read | None] | None = None
    """Prepares the read of a key from a view, which is used once the key is requested repeatedly."""
    is_trivial: bool = False
    """Whether the handler always costs less than waiting for a time slice of the event loop, whatever the size of the cluster."""
    allows_unchecked_token: bool = False
    """Whether the request continues if no server can check its token. It then has the empty permissions ``UNCHECKED``, and the handler must
    read no views."""

    body: type[Struct] | None = None
    is_list: bool = False
    """Whether the body is a list of ``body``."""
    body_type: str = ""
    """The media type of a body that is not JSON."""
    body_limit: Callable[[Limits], BodyLimit] = lambda limits: BodyLimit(limits.body_bytes)
    streams_body: bool = False
    """The body may have any length. The handler receives it as ``Request.stream``."""

    responses: Sequence[str] = ()
    """The media types of the response. By default GET returns JSON, and other methods return no body."""
    errors: Mapping[int, str] = {}
    """Error statuses besides those that every route has, with their descriptions."""
    result_statuses: Mapping[int, str] = {}
    """Statuses other than 200 that report a result rather than an error, with their descriptions."""
    needs_one_of: Sequence[str] = ()
    """A request must have one of these parameters."""
    descriptions: Mapping[str, str] = {}
    """Descriptions of the parameters whose meaning differs from the usual one in ``openapi.DESCRIPTIONS``."""
    takes_pretty: bool = True
    """False for JSON with a fixed layout."""

    def permissions_for(self, request: Request) -> Sequence[Requirement]:
        return self.permissions_if[1] if self.permissions_if is not None and self.permissions_if[0](request) else self.permissions

    def operation(self, query: bytes) -> Operation | None:
        """Returns the operation that a request with this query counts as for the rate limits, or None if it does not count."""
        if self.rated is RateLimiting.NEVER:
            return None
        if self.rated is RateLimiting.OPERATOR:
            return Operation.OPERATOR
        if self.method != "GET" and not self.is_read_only:
            return Operation.WRITE
        parameters = Parameters(query.decode("latin-1"))
        if self.rated is RateLimiting.UNLESS_CACHED and "cached" in parameters:
            return None
        return Operation.STALE_READ if "stale" in parameters else Operation.READ

    @property
    def media_types(self) -> Sequence[str]:
        """``responses``, or its default."""
        return self.responses or (JSON_ONLY if self.method == "GET" else ())

    def is_long(self, body: bytes | bytearray) -> bool:
        """Whether decoding this body may take so long that the request must first wait for a time slice
        (``rostra.common.loop.time_slices``). The handler must not await anything between getting the slice and decoding."""
        return self.body is not None and len(body) > SHORT_BODY_BYTES

    @property
    def prefix(self) -> str:
        """The path before ``{NAME}``."""
        return self.path.partition("{")[0]

    @property
    def suffix(self) -> str:
        """The path after ``{NAME}``; usually empty."""
        return self.path.partition("}")[2]


class LateRoutes(Struct, frozen=True):
    """Routes whose modules are loaded at the first request for ``/``, or for a path with one of the ``prefixes``."""

    prefixes: tuple[str, ...]
    modules: tuple[str, ...]
    build: Callable[[], Iterable[Route]]


class Table:
    """The routing table. It starts empty and is filled later, because some endpoints describe the table that contains them."""

    def __init__(self) -> None:
        self._routes: list[Route] = []
        self._late: LateRoutes | None = None
        self.late_request: re.Pattern[bytes] | None = None
        """Matches the start of a request for a route that is not loaded yet. None once all are."""
        self.by_path: dict[str, dict[str, Route]] = {}
        """The routes without a suffix, by prefix and method."""
        self._by_suffix: dict[str, dict[str, dict[str, Route]]] = {}
        """The routes with a suffix, by prefix, suffix and method."""

    @property
    def routes(self) -> list[Route]:
        """All routes, in the order of their addition. Raises ``Unavailable`` if some cannot be loaded."""
        self._add_late()
        return list(self._routes)

    def add_lazily(self, late: LateRoutes) -> None:
        self._late = late
        self.late_request = re.compile(f"[A-Z]+ (?:/[ ?]|{'|'.join(map(re.escape, late.prefixes))})".encode())

    async def load(self) -> None:
        """Loads the late routes without blocking the event loop, as their first lookup would. Raises ``Unavailable``."""
        if self._late is not None:
            await load("this API endpoint", *self._late.modules)
            self._add_late()

    def _add_late(self) -> None:
        if self._late is not None:
            with first_use("this API endpoint"):
                self.add(list(self._late.build()))
            self._late = self.late_request = None

    def add(self, routes: Iterable[Route]) -> None:
        for route in map(_completed, routes):
            self._routes.append(route)
            if route.suffix:
                self._by_suffix.setdefault(route.prefix, {}).setdefault(route.suffix, {})[route.method] = route
            else:
                self.by_path.setdefault(route.prefix, {})[route.method] = route

    def route(self, method: str, path: str) -> Route | None:
        """Returns the route for a method and a decoded path, or None."""
        found = self.find(path)
        return found[1].get(method) if found is not None else None

    def _methods(self, prefix: str, path: str) -> Mapping[str, Route]:
        """Returns the routes for ``path`` by method, for a prefix that has routes with suffixes."""
        suffixes, tail = self._by_suffix[prefix], path[len(prefix) :]
        return next((methods for suffix, methods in suffixes.items() if tail.endswith(suffix)), self.by_path[prefix])

    def find(self, path: str) -> tuple[str, Mapping[str, Route]] | None:
        """Returns the prefix that serves ``path``, and its routes by method. An exact match has precedence, then the longest prefix that
        ends in a slash. Raises ``Unavailable`` if its routes cannot be loaded."""
        exact = self.by_path.get(path)
        if exact is not None:
            return path, exact
        end = path.rfind("/")
        while end > 0:
            prefix = path[: end + 1]
            if prefix in self.by_path:
                return prefix, self._methods(prefix, path) if prefix in self._by_suffix else self.by_path[prefix]
            end = path.rfind("/", 0, end)
        if self._late is not None and (path == "/" or path.startswith(self._late.prefixes)):
            self._add_late()
            return self.find(path)
        return None


def _completed(route: Route) -> Route:
    """Returns the route with its ``checks`` run before ``handle`` and ``read``, and with the parameter ``?pretty`` if it returns JSON."""
    if route.method == "GET" and JSON_TYPE in route.media_types and route.takes_pretty and "pretty" not in route.parameters:
        route = replace(route, parameters=(*route.parameters, "pretty"))
    if not route.checks:
        return route

    def checked[T](step: Callable[[Request], T]) -> Callable[[Request], T]:
        def run(request: Request) -> T:
            for check in route.checks:
                check(request)
            return step(request)

        return run

    return replace(route, handle=checked(route.handle), read=route.read and checked(route.read))


def allow_header(methods: Mapping[str, Route]) -> bytes:
    """Returns the ``Allow`` header, in Consul's order."""
    return ",".join(["OPTIONS", *(method for method in ("GET", "POST", "PUT", "DELETE") if method in methods)]).encode()
