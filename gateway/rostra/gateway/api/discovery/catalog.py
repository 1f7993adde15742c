"""The read endpoints of ``/v1/catalog`` and ``/v1/health``.

Each endpoint parses a request and chooses a *lookup*, which names the topics that the response needs and renders it from their views.
``Reads`` then executes it. A ``Read`` is the prepared request, and a ``Reading`` the current views of its topics. A list that is too large
for views is selected by the catalog instead. https://developer.hashicorp.com/consul/api-docs/catalog and …/health
"""

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from rostra.common.filters import CHECK, SERVICE, SERVICE_NAME, SUMMARY, Schema, compile_filter, schemas_of
from rostra.common.loop.time_slices import take_turn
from rostra.common.model.catalog import ServiceSummary
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SERVICES_WITH_INSTANCES, TopicKind
from rostra.errors import BadRequest, NoPath, RostraError
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.permissions import SEE_NODES, SEE_SERVICES, On, Requirement
from rostra.gateway.api.base.remote_datacenters import no_path
from rostra.gateway.api.base.route import TENANCY_CHECKS, RateLimiting, RequestCheck, Route
from rostra.gateway.api.discovery import lookups
from rostra.gateway.api.discovery.fragments import Fragments
from rostra.gateway.http.compression import accepts_gzip
from rostra.gateway.http.render import is_pretty, required
from rostra.gateway.http.request import (
    READ_PARAMETERS,
    ReadOptions,
    Request,
    check_partition,
    node_meta,
    optional_flag,
    read_options,
    with_max_stale,
)
from rostra.gateway.http.response import HttpResponse, StreamedResponse
from rostra.gateway.reads.hidden import restricted_topics
from rostra.gateway.reads.lookup import Lookup
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.settings import GatewaySettings
from rostra.views import read_rules
from rostra.views.access.callers import EVERYBODY
from rostra.views.reader import Reading


class CatalogRoutes(EndpointGroup):
    """The routes. Each calls a method of the ``CatalogReads`` for the datacenter that ``?dc=`` names."""

    def __init__(self, context: EndpointContext, reads: Reads) -> None:
        super().__init__(context)
        self._local = CatalogReads(reads, context.settings)
        self._by_datacenter: dict[str, tuple[Reads, CatalogReads]] = {}

    def routes(self) -> Sequence[Route]:
        one_node, one_service = replace(SEE_NODES, on=On.PATH), replace(SEE_SERVICES, on=On.PATH)
        meta_near = ("node-meta", "near")
        routes = [
            self.route("/v1/catalog/nodes", "Lists the nodes.", CatalogReads.nodes, (SEE_NODES,), meta_near, checks=(check_partition,)),
            Route("GET", "/v1/catalog/services", "Lists the services with their tags.", self.services, (SEE_SERVICES,),
                  (*READ_PARAMETERS, "node-meta", "cached"), partial(self.read, CatalogReads.services_read), checks=TENANCY_CHECKS,
                  rated=RateLimiting.UNLESS_CACHED, version=self._services_version),
            self.route("/v1/catalog/service/{service}", "Lists the instances of a service.", CatalogReads.service,
                       (one_service, SEE_NODES), ("tag", *meta_near, "cached")),
            self.route("/v1/catalog/node/{node}", "Shows a node with its services.", CatalogReads.node, (one_node, SEE_SERVICES)),
            self.route("/v1/catalog/node-services/{node}", "Shows a node with a list of its services.", CatalogReads.node_services,
                       (one_node, SEE_SERVICES)),
            self.route("/v1/health/node/{node}", "Lists the checks of a node.", CatalogReads.health_node, (one_node, SEE_SERVICES)),
            self.route("/v1/health/checks/{service}", "Lists the checks of a service.", CatalogReads.health_checks,
                       (one_service, SEE_NODES), meta_near),
            self.route("/v1/health/service/{service}", "Lists the instances of a service with their checks.", CatalogReads.health_service,
                       (one_service, SEE_NODES), ("passing", "tag", *meta_near, "cached")),
            self.route("/v1/health/state/{state}", "Lists the checks in a state.", CatalogReads.health_state, (SEE_NODES, SEE_SERVICES),
                       meta_near),
        ]  # fmt: skip
        # A token's permissions filter all discovery topics in the same way, so one topic kind identifies the tokens that can share a read.
        return [replace(route, parameters=(*route.parameters, "filter"), read_shared_by=TopicKind.SERVICE) for route in routes]

    def _services_version(self, request: Request) -> object:
        """For conditions on nodes, whose cost grows with the catalog. Reads that may be stale keep using views, to work in an outage."""
        parameters = request.parameters
        may_be_stale = self._settings.discovery_max_stale_s or any(name in parameters for name in ("stale", "max_stale", "cached"))
        return self._versions.catalog(request) if "node-meta" in parameters and not may_be_stale else None

    def route(
        self,
        path: str,
        summary: str,
        prepare: Callable[[CatalogReads, Request], Read],
        permissions: Sequence[Requirement],
        parameters: Sequence[str] = (),
        checks: Sequence[RequestCheck] = TENANCY_CHECKS,
    ) -> Route:
        """Returns the route for a read that is served from views. ``prepare`` turns a request into that read."""
        handle, read = partial(self.handle, prepare), partial(self.read, prepare)
        rated = RateLimiting.UNLESS_CACHED if "cached" in parameters else RateLimiting.ALWAYS
        return Route("GET", path, summary, handle, permissions, (*READ_PARAMETERS, *parameters), read, checks=checks, rated=rated)

    def read(self, prepare: Callable[[CatalogReads, Request], Read | None], request: Request) -> Read | None:
        """Prepares a read for this datacenter. Returns None if the request names another one."""
        return None if self._remote_datacenter(request) else prepare(self._local, request)

    async def handle(self, prepare: Callable[[CatalogReads, Request], Read], request: Request) -> HttpResponse | StreamedResponse:
        """Serves a read in the remote datacenter that the request names."""
        datacenter = self._remote_datacenter(request)
        reads, catalog = self._reads_for(datacenter)
        try:
            return await reads.serve(prepare(catalog, await self._with_remote_permissions(request, datacenter)))
        except NoPath as error:
            raise no_path(error) from error

    async def services(self, request: Request) -> HttpResponse | StreamedResponse:
        """Serves ``/v1/catalog/services``, which may need two reads."""
        datacenter = self._remote_datacenter(request)
        if not datacenter:
            return await self._local.services(request)
        return await self._reads_for(datacenter)[1].services(await self._with_remote_permissions(request, datacenter))

    async def _with_remote_permissions(self, request: Request, datacenter: str) -> Request:
        """Returns the request with the permissions that its token has in another datacenter."""
        # access control is off
        if request.permissions is EVERYBODY:
            return request
        return request.with_token(request.secret, await self._backends.datacenters.reach(datacenter).callers.permissions(request.secret))

    def _reads_for(self, datacenter: str) -> tuple[Reads, CatalogReads]:
        try:
            views = self._backends.datacenters.reach(datacenter)
        except NoPath as error:
            raise no_path(error) from error
        found = self._by_datacenter.get(datacenter)
        if found is None or found[0].reader is not views:
            settings = replace(self._settings, datacenter=datacenter, node_name="")
            coordinates = partial(self._backends.datacenters.coordinates, datacenter)
            reads = Reads(views, self._backends.lists.of(datacenter), coordinates, settings)
            found = self._by_datacenter[datacenter] = (reads, CatalogReads(reads, settings))
        return found


class CatalogReads:
    """The read endpoints of one datacenter. Methods that return a ``Read`` depend only on the request, so their results can be reused."""

    def __init__(self, reads: Reads, settings: GatewaySettings) -> None:
        self._reads = reads
        self._settings = settings
        self._fragments = Fragments(settings.datacenter)
        self._schemas = schemas_of(settings.datacenter)

    def nodes(self, request: Request) -> Read:
        """Prepares ``GET /v1/catalog/nodes``. docs/architecture.md#follow-a-request names the functions that execute the read."""
        options = self._discovery_options(request)
        return self.prepare(request, options, lookups.nodes(self._fragments, node_meta(request.parameters)), self._schemas.node)

    async def services(self, request: Request) -> HttpResponse | StreamedResponse:
        """Serves ``/v1/catalog/services``. With ``node-meta``, or a filter on more than names, this takes two reads: the service names,
        then their instances."""
        options, meta, text = self._discovery_options(request), node_meta(request.parameters), request.parameters.get("filter")
        single_read = self.services_read(request)
        if single_read is not None:
            return await self._reads.serve(single_read)
        match = compile_filter(text, self._schemas.catalog_service) if text else None
        list_topics = request.permissions.scope_topics((SERVICES_WITH_INSTANCES,))
        # If the service list was never read or is very large, try the catalog first: views pay off only for repeated reads. ``SUMMARY`` has
        # the filter fields for a service's name and tags, which need no instances.
        if not self._reads.read_history.gets_view(list_topics[0]) and (meta or not uses_only(text, SUMMARY)):
            names_read = self._reads.prepare(lookups.services(), options, permissions=request.permissions)
            if response := await self._reads.serve_first_read(self._read_by_catalog(request), names_read):
                return response
        consistency = Consistency.STALE if options.cached else options.consistency
        attempts = 0
        while True:
            try:
                reading = await self._reads.reader.read(list_topics, consistency)
            except RostraError as error:
                if read_rules.may_be_size_error(error, consistency, self._reads.reader.contact) and (
                    response := await self._services_from_catalog(request)
                ):
                    return response
                raise
            await take_turn("services by instances")  # many requests may have waited for the same barrier
            names = service_names(reading)
            self._reads.read_history.record(list_topics[0])  # it has a view now
            # With too many services for views, a filter on names and tags is applied to the union of each service's tags.
            if len(names) > read_rules.MAX_WATCHED_SERVICES and not meta and uses_only(text, SUMMARY):
                return await self._reads.serve(self.prepare(request, options, lookups.services(), SUMMARY, cacheable=True))
            polls_nodes = bool(meta) and not options.index
            gets_views = read_rules.services_get_views(len(names), count_instances(reading), attempts, consistency, polls_nodes=polls_nodes)
            if not gets_views and (response := await self._services_from_catalog(request)):
                return response
            read = self.prepare(request, options, lookups.services_by_instances(names, meta, text, match), None, cacheable=True)
            response = await self._reads.serve(read)
            # The response is complete unless a service was added since ``names`` was read. In that case, read again.
            if isinstance(response, StreamedResponse) or set(names).issuperset(
                service_names(self._reads.reader.peek(list_topics) or reading)
            ):
                return response
            attempts += 1

    async def _services_from_catalog(self, request: Request) -> HttpResponse | StreamedResponse | None:
        """Has the catalog select the services with matching instances, without views. Returns None if a link cannot apply the
        filter."""
        return await self._reads.serve_without_views(self._read_by_catalog(request))

    def _read_by_catalog(self, request: Request) -> Read:
        lookup = replace(lookups.services_by_instances((), node_meta(request.parameters)), topics=(SERVICES_WITH_INSTANCES, NODES))
        read = self.prepare(request, self._discovery_options(request), lookup, None, cacheable=True)
        return read.with_staleness_limit(self._reads.reader.contact)

    def services_read(self, request: Request) -> Read | None:
        """Prepares ``/v1/catalog/services`` as a single read. Returns None if the request needs two."""
        text = request.parameters.get("filter")
        if request.parameters.all("node-meta") or (text and not uses_only(text, SERVICE_NAME)):
            return None
        return self.prepare(request, self._discovery_options(request), lookups.services(), SERVICE_NAME, cacheable=True)

    def service(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "service name")
        tags, meta = tuple(request.parameters.all("tag")), node_meta(request.parameters)
        lookup = lookups.service(self._fragments, name, tags, meta)
        return self.prepare(request, options, lookup, self._schemas.catalog_service, cacheable=True)

    def node(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "node name")
        return self.prepare(request, options, lookups.node_services(self._fragments, name, as_list=False), SERVICE)

    def node_services(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "node name")
        return self.prepare(request, options, lookups.node_services(self._fragments, name, as_list=True), SERVICE)

    def health_node(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "node name")
        return self.prepare(request, options, lookups.node_checks(name), CHECK)

    def health_checks(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "service name")
        return self.prepare(request, options, lookups.service_checks(name, node_meta(request.parameters)), CHECK)

    def health_service(self, request: Request) -> Read:
        options, name = self._discovery_options(request), required(request.tail, "service name")
        tags, meta = tuple(request.parameters.all("tag")), node_meta(request.parameters)
        passing = optional_flag(request.parameters, "passing")
        lookup = lookups.health_service(self._fragments, name, tags, meta, passing=passing)
        return self.prepare(request, options, lookup, self._schemas.instance, cacheable=True)

    def health_state(self, request: Request) -> Read:
        options, state = self._discovery_options(request), required(request.tail, "check state")
        return self.prepare(request, options, lookups.state_checks(state, node_meta(request.parameters)), CHECK)

    def options(self, request: Request) -> ReadOptions:
        settings = self._settings
        return read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)

    def _discovery_options(self, request: Request) -> ReadOptions:
        """Returns the read options with ``max_stale`` applied. As in Consul, only catalog and health reads have that limit."""
        return with_max_stale(self.options(request), request.parameters, self._settings.discovery_max_stale_s)

    def prepare(self, request: Request, options: ReadOptions, lookup: Lookup, schema: Schema | None, *, cacheable: bool = False) -> Read:
        """Prepares the read. ``schema`` has the fields for the filter; None if the lookup itself applies the filter. ``cacheable`` is
        whether the endpoint supports ``?cached``."""
        text = request.parameters.get("filter")
        match = compile_filter(text, schema) if text and schema is not None else None
        near = request.parameters.get("near") if lookup.supports_near else ""
        gzip = accepts_gzip(request.headers.get("accept-encoding", ""))
        pretty = is_pretty(request, self._settings)
        return self._reads.prepare(
            lookup,
            options,
            filter_text=text,
            match=match,
            pretty=pretty,
            cacheable=cacheable,
            near=near,
            gzip=gzip,
            permissions=request.permissions,
            restricted=restricted_topics(request.permissions.caller, lookup.topics, request.tail) if lookup.to_response else (),
        )


def uses_only(text: str, schema: Schema) -> bool:
    """Whether the filter uses only fields of ``schema``."""
    try:
        compile_filter(text, schema)
    except BadRequest:
        return False
    return True


def service_names(reading: Reading) -> list[str]:
    """Returns the names in the view of the service list."""
    view = reading.views[0]
    return view.memo("service names", lambda: [value.name for value in view.values() if isinstance(value, ServiceSummary)])


def count_instances(reading: Reading) -> int:
    """Returns the total number of instances in the view of the service list."""
    view = reading.views[0]
    return view.memo("instances", lambda: sum(value.instances for value in view.values() if isinstance(value, ServiceSummary)))
