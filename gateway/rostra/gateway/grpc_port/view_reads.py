"""Serves watches, and stale or blocking service reads, from the views of this process. Each datacenter has its own hub. A *link* is a
separate cluster whose nodes and services this one may read like those of a datacenter.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Generator
from contextlib import aclosing, contextmanager
from functools import cache, lru_cache, partial
from typing import Any, Final, Protocol

import grpc

from rostra.common.filters import schemas_of
from rostra.common.rpc.handlers import Handlers, undecoded
from rostra.common.rpc.pages import NamedPage
from rostra.common.rpc.wrapping import behaviour_of, with_behaviour
from rostra.errors import Busy, NotReady, ViewLate
from rostra.gateway.grpc_port.call_reader import WaitingCalls
from rostra.gateway.grpc_port.hub_reads import HubReader
from rostra.gateway.grpc_port.key_feed import KeyFeeds
from rostra.gateway.grpc_port.key_watch import KeyWatch
from rostra.v1 import catalog_pb2, common_pb2
from rostra.v1.keys_pb2 import WatchKeysRequest, WatchKeysResponse, WatchPosition
from rostra.views.hub import Hub
from rostra.views.instances.responses import list_response, watch_responses
from rostra.views.instances.selected import InstancesRequest, Selection
from rostra.views.key_progress import MIN_INTERVAL_MS

SERVICE: Final = "rostra.v1.CatalogService"
LIST: Final = f"/{SERVICE}/ListServiceInstances"
WATCH: Final = f"/{SERVICE}/WatchServiceInstances"
KEY_SERVICE: Final = "rostra.v1.KeyValueService"
WATCH_KEYS: Final = f"/{KEY_SERVICE}/WatchKeys"


class DatacenterViews(Protocol):
    def knows(self, datacenter: str) -> bool: ...
    def is_link(self, datacenter: str) -> bool: ...
    def reach(self, datacenter: str) -> Hub: ...


def with_view_reads(
    handlers: Handlers, hub: Hub, datacenter: str, others: DatacenterViews | None, *, has_catalog: bool = False
) -> Handlers:
    """Wraps the methods so that some are served from views. The catalog still serves a call for which this process can get no view. Without
    ``others``, that includes all calls for other datacenters. A catalog in this process serves all key watches: a view would only
    copy its keys."""
    reads, served = _ViewReads(handlers, hub, datacenter, others), Handlers(handlers.methods)
    methods: dict[str, grpc.RpcMethodHandler[Any, Any]] = {
        "ListServiceInstances": grpc.unary_unary_rpc_method_handler(
            reads.list, catalog_pb2.ListServiceInstancesRequest.FromString, catalog_pb2.ListServiceInstancesResponse.SerializeToString
        ),
        "WatchServiceInstances": grpc.unary_stream_rpc_method_handler(
            reads.watch, catalog_pb2.WatchServiceInstancesRequest.FromString, catalog_pb2.WatchServiceInstancesResponse.SerializeToString
        ),
    }
    served.add_registered_method_handlers(SERVICE, methods)
    if not has_catalog:
        watch_keys = grpc.unary_stream_rpc_method_handler(
            reads.watch_keys, WatchKeysRequest.FromString, WatchKeysResponse.SerializeToString
        )
        served.add_registered_method_handlers(KEY_SERVICE, {"WatchKeys": watch_keys})
    from_views = behaviour_of(served.methods[LIST])

    async def route(request: Any, context: Any) -> Any:
        """Sends a read that needs no view straight to the catalog. It bypasses ``from_views``, because metrics and traces would count the
        call twice, there and at the catalog's method."""
        if undecoded(request) is None and not _needs_view(request):
            return await reads.call_catalog(LIST, request, context)
        return await from_views(request, context)

    served.methods[LIST] = with_behaviour(served.methods[LIST], route, None)
    return served


class _ViewReads:
    def __init__(self, catalog: Handlers, hub: Hub, datacenter: str, others: DatacenterViews | None) -> None:
        self._catalog = catalog
        self._hub = hub
        self._datacenter = datacenter
        self._others = others
        self._waiting_calls_of = lru_cache(maxsize=64)(WaitingCalls)  # bounded, because each replaced link leaves a closed hub behind
        self._schemas_of = cache(schemas_of)
        self._key_feeds = KeyFeeds()

    async def list(self, request: catalog_pb2.ListServiceInstancesRequest, context: Any) -> Any:
        if _needs_view(request) and (hub := self._hub_for(request)) is not None:
            reader, selection = HubReader(self._waiting_calls_of(hub), request), self._selection(request)
            page = NamedPage(request, f"instances/{request.service.lower()}", parts=2)
            with _suppress_view_errors(hub):
                return await list_response(await reader.read(request.options), selection, page)
        return await self.call_catalog(LIST, request, context)

    async def watch(self, request: catalog_pb2.WatchServiceInstancesRequest, context: Any) -> AsyncIterator[Any]:
        if (hub := self._hub_for(request)) is not None:
            reader, selection = HubReader(self._waiting_calls_of(hub), request), self._selection(request)
            with _suppress_view_errors(hub):
                async with aclosing(watch_responses(reader, selection, in_parts=request.in_parts)) as responses:
                    async for response in responses:
                        yield response
        async with aclosing(self.call_catalog(WATCH, request, context)) as responses:
            async for response in responses:
                yield response

    async def watch_keys(self, request: WatchKeysRequest, context: Any) -> AsyncIterator[Any]:
        if self._has_key_topic(request) and (hub := self._hub_for(request)) is not None:
            watch = KeyWatch(self._waiting_calls_of(hub), self._key_feeds, request, partial(self._resume_at_catalog, request, context))
            with _suppress_view_errors(hub):
                async with aclosing(watch.responses()) as responses:
                    async for response in responses:
                        yield response
            request = _resumed(request, watch.position, request.progress_interval_ms)
        async with aclosing(self.call_catalog(WATCH_KEYS, request, context)) as responses:
            async for response in responses:
                yield response

    def _has_key_topic(self, request: WatchKeysRequest) -> bool:
        """Whether a topic exists for the request. The empty key has none, and a linked cluster shares no keys."""
        is_link = self._others is not None and self._others.is_link(request.header.datacenter)
        return bool(request.key or request.with_prefix) and not is_link

    async def _resume_at_catalog(self, request: WatchKeysRequest, context: Any, after: WatchPosition) -> AsyncGenerator[WatchKeysResponse]:
        async with aclosing(self.call_catalog(WATCH_KEYS, _resumed(request, after, MIN_INTERVAL_MS), context)) as responses:
            async for response in responses:
                yield WatchKeysResponse.FromString(response) if isinstance(response, bytes) else response

    def call_catalog(self, path: str, request: InstancesRequest | WatchKeysRequest, context: Any) -> Any:
        """Calls the method of the catalog. A forwarded method takes bytes."""
        handler = self._catalog.methods[path]
        return behaviour_of(handler)(request if handler.request_deserializer else request.SerializeToString(), context)

    def _hub_for(self, request: InstancesRequest | WatchKeysRequest) -> Hub | None:
        """Returns the hub for the request's datacenter, or None if the catalog must serve it."""
        name = request.header.datacenter
        if name.lower() in ("", self._datacenter.lower()):
            return self._hub
        return self._others.reach(name) if self._others is not None and self._others.knows(name) else None

    def _selection(self, request: InstancesRequest) -> Selection:
        return Selection.of(request, self._schemas_of(request.header.datacenter.lower() or self._datacenter).instance)


def _resumed(request: WatchKeysRequest, after: WatchPosition | None, progress_interval_ms: int) -> WatchKeysRequest:
    return WatchKeysRequest(
        header=request.header, key=request.key, with_prefix=request.with_prefix, after=after, progress_interval_ms=progress_interval_ms
    )


def _needs_view(request: catalog_pb2.ListServiceInstancesRequest) -> bool:
    """Whether a read is blocking or stale, and not sorted by distance, which only the catalog can do."""
    return not request.near and (request.options.wait_index > 0 or request.options.consistency == common_pb2.CONSISTENCY_STALE)


@contextmanager
def _suppress_view_errors(hub: Hub) -> Generator[None]:
    """Suppresses the errors after which the catalog may still respond: there is no room for the view, or it has not arrived in time."""
    try:
        yield
    except Busy, ViewLate:
        pass
    except NotReady:
        if hub.stream.ready and not hub.stream.upstream:
            raise hub.stream.no_leader_error() from None
