"""The routes of ``/v1/console``, which report what is wrong, since when, and what changed.

The web console, ``rostra status``, ``rostra explain`` and ``rostra changes`` use them. Most routes return a *list*: the JSON behind one
console page. Its field ``hidden`` names the resources that the token may not read completely.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Final

from rostra.common.access.caller import unrestricted
from rostra.common.access.levels import Level, Resource
from rostra.common.role_clients.catalog import ReadOptions
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.messages import Fields
from rostra.gateway.api.base.permissions import READ, SEE_KEYS, SEE_NODES, SEE_SERVICES, SEE_SESSIONS, On, Requirement
from rostra.gateway.api.base.route import OLD_SERVERS, TENANCY_CHECKS, Handler, Route
from rostra.gateway.api.operator.node_coordinates import NodeCoordinates
from rostra.gateway.console.cluster_lists import ClusterLists
from rostra.gateway.console.dns import DnsCheck
from rostra.gateway.console.events import gzipped, plain
from rostra.gateway.console.hidden import filter_headers, hidden_from, readable_by
from rostra.gateway.console.lists import NON_BLOCKING, Lists
from rostra.gateway.console.node_map import NodeMap
from rostra.gateway.console.parameters import invalid
from rostra.gateway.console.status import StatusEndpoint
from rostra.gateway.console.watch import Watches
from rostra.gateway.http.compression import GZIP, accepts_gzip
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.response import VARY, Header, HttpResponse, StreamedResponse
from rostra.gateway.traffic import BUCKET_S

EVENT_STREAM: Final = "text/event-stream"
STREAM_HEADERS: Final[tuple[Header, ...]] = (
    (b"Content-Type", EVENT_STREAM.encode()),
    (b"Cache-Control", b"no-store"),
    VARY,
    (b"X-Accel-Buffering", b"no"),  # nginx would buffer the events
)
LIST_PARAMETERS: Final = (
    "dc",
    "q",
    "state",
    "tag",
    "sort",
    "after",
    "limit",
    "service",
    "node",
    "id",
    "since",
    "until",
    "last",
    "kind",
    "before",
    "maintenance",
)
"""The parameters that determine the response of a list, besides the token's permissions."""
LISTED_RESOURCES: Final = (Resource.KEY, Resource.NODE, Resource.OPERATOR, Resource.SERVICE, Resource.SESSION)
DESCRIPTIONS: Final = {
    "q": "Text that a row must contain in its name, address, tags or metadata, ignoring case.",
    "state": "List only rows in this state: passing, warning, critical or maintenance.",
    "tag": "List only rows with this tag.",
    "sort": "Sort order: worst (the default), name or latest.",
    "after": "Pagination cursor: `next` from the previous response.",
    "before": "Pagination cursor for the list of changes: `next` from the previous response.",
    "limit": "Maximum number of rows: at most 1000, by default 200. Search results: at most 100, by default 10.",
    "service": "Name of the service.",
    "node": "Name of the node.",
    "name": "A DNS name, such as web.service.consul.",
    "id": "Service ID of an instance.",
    "since": "List only changes at or after this time, in milliseconds since 1970.",
    "until": "List only changes before this time, in milliseconds since 1970.",
    "last": "Time range up to now, with a unit: 10m, 6h.",
    "list": "The list to watch: now, services, nodes, instances, changes, locks or cluster. It takes the parameters of that list.",
    "kind": "List only changes of this kind: node, service, check or key.",
    "maintenance": "With `separate`, a service whose instances are all in maintenance has the state maintenance instead of critical.",
}
"""Descriptions of the parameters that exist only in ``/v1/console``, or have a different meaning here."""

type ListSource = Callable[[Request, ReadOptions], Awaitable[Fields]]


class ConsoleEndpoints(EndpointGroup):
    """The console's endpoints. Every list is available as a single response, and some also as a stream."""

    def __init__(self, context: EndpointContext, nodes: NodeCoordinates) -> None:
        super().__init__(context)
        backends = context.backends
        self._lists = lists = Lists(backends.console, backends.dns, backends.dns_lookups, backends.processes, context.settings.datacenter)
        self._situation = situation = ClusterLists(context, lists)
        self._status = StatusEndpoint(context, situation)
        self._dns = DnsCheck(context)
        self._node_map = NodeMap(context, nodes)
        self._watches = Watches()
        self._traffic = context.traffic
        self._watchable: Mapping[str, ListSource] = {
            "now": situation.now,
            "services": lists.services,
            "nodes": lists.nodes,
            "instances": lists.instances,
            "changes": lists.changes,
            "locks": lists.locks,
            "cluster": situation.cluster,
        }

    def routes(self) -> Sequence[Route]:
        """Returns the routes. They take names in the query, because a path cannot express every name (``request.clean_path``)."""
        route = partial(Route, "GET", checks=TENANCY_CHECKS, errors=OLD_SERVERS, descriptions=DESCRIPTIONS)
        lists, situation, show = self._lists, self._situation, self._json_handler
        rows = ("dc", "q", "state", "tag", "sort", "after", "limit")
        services, nodes, operator = (SEE_SERVICES, SEE_NODES), (SEE_NODES, SEE_SERVICES), Requirement(Resource.OPERATOR, READ, hides=True)
        return [
            route("/v1/console/now", "Shows current problems, most severe first, and recent changes.", show(situation.now),
                  (*services, SEE_KEYS), ("dc", "maintenance")),
            route("/v1/console/services", "Lists the services with their state.", show(lists.services), services, (*rows, "maintenance")),
            route("/v1/console/nodes", "Lists the nodes with their state.", show(lists.nodes), nodes, (*rows, "node")),
            route("/v1/console/instances", "Lists the instances of a service or a node, and whether each is in DNS.",
                  show(lists.instances), services, (*rows, "service", "node", "id"), needs_one_of=("service", "node")),
            route("/v1/console/dns", "Shows what a DNS name refers to, and whether this node's DNS resolves it.", show(self._dns.dns),
                  (*services, Requirement(Resource.QUERY, READ, hides=True)), ("dc", "name"), needs_one_of=("name",)),
            route("/v1/console/changes", "Lists changes, newest first.", show(lists.changes), (*nodes, SEE_KEYS),
                  ("dc", "since", "until", "last", "kind", "q", "service", "node", "before", "limit")),
            route("/v1/console/history", "Shows the state of a service or an instance over time.", show(lists.history), services,
                  ("dc", "service", "node", "id", "last"), needs_one_of=("service",)),
            route("/v1/console/impact", "Shows the impact of losing a node or an instance on each service.", show(lists.impact), nodes,
                  ("dc", "node", "service", "id"), needs_one_of=("node",)),
            route("/v1/console/locks", "Lists the locked keys with the sessions that hold them.", show(lists.locks),
                  (SEE_KEYS, SEE_SESSIONS), ("dc", "q", "after", "limit")),
            route("/v1/console/find", "Searches services, nodes, addresses, tags, metadata, keys and prepared queries.", show(lists.find),
                  (*services, SEE_KEYS, Requirement(Resource.QUERY, READ, hides=True)), ("dc", "q", "limit", "maintenance"),
                  needs_one_of=("q",)),
            route("/v1/console/cluster", "Shows failure tolerance, server health, and the state and host of each server's roles.",
                  show(situation.cluster), (operator,), ("dc",)),
            route("/v1/console/status", "Shows whether this node and its servers are healthy, and if not, what to do.",
                  show(self._status.status), (Requirement(Resource.AGENT, READ, On.AGENT, hides=True), SEE_NODES, operator),
                  allows_unchecked_token=True),
            route("/v1/console/traffic", "Shows the requests, errors and latency of this gateway in the last ten minutes.",
                  show(self.traffic), (Requirement(Resource.AGENT, READ, On.AGENT, hides=True),)),
            route("/v1/console/coordinates", "Lists the network coordinates of the nodes, in compact form.", self._node_map.coordinates,
                  (SEE_NODES,), ("dc",)),
            route("/v1/console/rights", "Lists the resources to which the token has any read access.",
                  self.permissions, (*services, SEE_KEYS, SEE_SESSIONS, operator), ("dc",)),
            route("/v1/console/watch", "Streams a list and its changes, as server-sent events.", self.watch,
                  (*services, SEE_KEYS, SEE_SESSIONS, operator), ("list", *LIST_PARAMETERS), needs_one_of=("list",),
                  responses=(EVENT_STREAM,)),
        ]  # fmt: skip

    async def permissions(self, request: Request) -> HttpResponse:
        """Lists the readable resources from the token's rules alone, so that the console's menu does not wait for the leader. A *link*, a
        separate cluster that this one may read, shows only nodes and services."""
        if (other := self._remote_datacenter(request)) and self._backends.datacenters.is_link(other):
            return self._json(request, {"readable": [each for each in readable_by(request) if each in ("node", "service")], "link": True})
        return self._json(request, {"readable": readable_by(request)})

    async def traffic(self, request: Request, _options: ReadOptions) -> Fields:
        """Returns this gateway's recent traffic. The field "steps" is None without agent:read."""
        if self._remote_datacenter(request):
            raise invalid(
                "dc", request.parameters.get("dc"), f"{self._settings.datacenter}, because traffic is reported only for this node"
            )
        hidden = hidden_from(request, agent=self._settings.node_name)
        return {"step_ms": BUCKET_S * 1000, "steps": None if hidden else self._traffic.buckets(), "hidden": hidden}

    async def watch(self, request: Request) -> StreamedResponse:
        """Streams one of the lists. Invalid parameters get the same error as at the list's own endpoint."""
        name = request.parameters.get("list")
        source = self._watchable.get(name)
        if source is None:
            raise invalid("list", name, f"one of {', '.join(self._watchable)}")
        caller = request.permissions.caller
        # Streams are shared only among tokens that would get the same data. Only the servers know whether key names need the list
        # permission, so that permission is always compared for lists that show keys.
        listable = caller.permissions.listable_set() if name in ("now", "changes", "locks") else ""
        unchecked = request.secret if caller is unrestricted() else ""  # only the catalog knows what this token may see
        # checked directly, so it applies even if ACLs are otherwise only reported
        sees_authors = caller.permissions.allows(Resource.ACL, Level.READ, "")
        # ``visible_set`` identifies what the token may read of these resources.
        share_key = name, _list_parameters(request.parameters), caller.visible_set(*LISTED_RESOURCES), listable, sees_authors, unchecked
        events = await self._watches.stream(name, share_key, partial(source, request), request.permissions)
        if accepts_gzip(request.headers.get("accept-encoding", "")):
            return StreamedResponse((GZIP, *STREAM_HEADERS), gzipped(events))
        return StreamedResponse(STREAM_HEADERS, plain(events))

    def _json_handler(self, source: ListSource) -> Handler:
        """Returns a handler that sends the result of ``source`` as JSON."""

        async def show(request: Request) -> HttpResponse:
            fields = await source(request, NON_BLOCKING)
            return self._json(request, fields, filter_headers(fields["hidden"]))

        return show


def _list_parameters(parameters: Parameters) -> tuple[str, ...]:
    return tuple(parameters.get(name) for name in LIST_PARAMETERS)
