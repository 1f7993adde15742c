"""The table of all endpoints. Routing, the ``Allow`` header and the API description are made from it.

https://developer.hashicorp.com/consul/api-docs lists the endpoints.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.model.access import AccessKind
from rostra.gateway.api.acl.acl import AclEndpoints
from rostra.gateway.api.acl.logins import LoginBody, LoginEndpoints
from rostra.gateway.api.acl.questions import ExplainBody, QuestionBody, QuestionEndpoints
from rostra.gateway.api.acl.requests import AuthMethodBody, BindingRuleBody, BootstrapBody, PolicyBody, RoleBody, TokenBody
from rostra.gateway.api.acl.templates import TemplateEndpoints, VariablesBody
from rostra.gateway.api.agent import dns_over_https
from rostra.gateway.api.agent.agent import AgentEndpoints
from rostra.gateway.api.agent.dns_over_https import DnsOverHttps
from rostra.gateway.api.agent.events import EventEndpoints
from rostra.gateway.api.agent.local import LocalEndpoints
from rostra.gateway.api.agent.metrics import Metrics
from rostra.gateway.api.agent.tokens import AgentTokenBody, AgentTokenEndpoint
from rostra.gateway.api.base.route import JSON_TYPE, PAYLOAD_TYPE, Handler, PrepareRead, Route, Table
from rostra.gateway.api.discovery.all_datacenters import AllDatacenters
from rostra.gateway.api.discovery.catalog import CatalogReads
from rostra.gateway.api.discovery.datacenters import DatacenterReads
from rostra.gateway.api.discovery.payloads import AgentCheckBody, AgentServiceBody, DeregisterBody, RegisterBody, TtlBody
from rostra.gateway.api.discovery.writes import CatalogWrites
from rostra.gateway.api.kv import watched
from rostra.gateway.api.kv.keys import KeyEndpoints
from rostra.gateway.api.kv.session_requests import SessionBody
from rostra.gateway.api.kv.sessions import SessionEndpoints
from rostra.gateway.api.kv.transaction_requests import OperationBody
from rostra.gateway.api.kv.transactions import TransactionEndpoint
from rostra.gateway.api.operator.autopilot import AutopilotEndpoints, ConfigurationBody
from rostra.gateway.api.operator.coordinates import CoordinateBody, CoordinateEndpoints
from rostra.gateway.api.operator.keyring import KeyBody, KeyringEndpoints
from rostra.gateway.api.operator.raft import RaftOperator
from rostra.gateway.api.operator.snapshot import FILE_TYPE, SnapshotEndpoints
from rostra.gateway.api.operator.status import StatusReads
from rostra.gateway.api.queries.queries import QueryEndpoints
from rostra.gateway.api.queries.requests import QueryBody
from rostra.gateway.console.endpoints import EVENT_STREAM, ConsoleEndpoints
from rostra.gateway.http.answer import Answer, StreamedAnswer
from rostra.gateway.http.request import READ_PARAMETERS, Request, check_namespace, check_partition, check_read_parameters
from rostra.gateway.reads.read import Read

NAMESPACED: Final = (*("/v1/agent/service", "/v1/agent/check", "/v1/agent/health/service/", "/v1/event/", "/v1/console/"),)
"""Prefixes of the paths, besides the catalog reads, that refuse a namespace or partition other than the default."""

READ_PATHS: Final = (
    "/v1/catalog/datacenters",
    "/v1/coordinate/node",
    "/v1/operator/raft/configuration",
    "/v1/operator/autopilot/",
    "/v1/status/",
)
"""Prefixes of the paths, besides the catalog reads, that check the parameters common to all reads."""

UNRENDERED: Final = frozenset({"/v1/openapi.json", "/v1/openapi.html", "/v1/agent/monitor"})
"""GET endpoints without ``?pretty``: their answer is not JSON, or has a fixed layout."""


class Pages(Protocol):
    """The endpoints that describe the table itself."""

    async def front(self, request: Request) -> Answer: ...

    async def openapi(self, request: Request) -> Answer: ...


class AclRoutes(Struct, frozen=True, kw_only=True):
    """The endpoints of access control."""

    records: AclEndpoints
    logins: LoginEndpoints
    questions: QuestionEndpoints
    templates: TemplateEndpoints


class Endpoints(Struct, frozen=True, kw_only=True):
    """The objects whose methods are the endpoints of the table."""

    catalog: AllDatacenters
    writes: CatalogWrites
    agent: AgentEndpoints
    local: LocalEndpoints
    events: EventEndpoints
    status: StatusReads
    coordinates: CoordinateEndpoints
    datacenters: DatacenterReads
    keys: KeyEndpoints
    sessions: SessionEndpoints
    transactions: TransactionEndpoint
    queries: QueryEndpoints
    autopilot: AutopilotEndpoints
    keyring: KeyringEndpoints
    raft: RaftOperator
    snapshot: SnapshotEndpoints
    metrics: Metrics
    dns: DnsOverHttps
    console: ConsoleEndpoints
    pages: Pages
    acl: AclRoutes | None = None
    """None if access control is off. Then every path below ``/v1/acl`` is answered by ``unserved``."""
    agent_token: AgentTokenEndpoint | None = None
    """The same for ``/v1/agent/token``."""


def build_table(endpoints: Endpoints) -> Table:
    """The routes of these endpoints."""
    subjects = (
        _descriptions, _catalog_routes, _key_routes, _query_routes, _operator_routes, _agent_routes, _agent_token_routes, _local_routes,
        _event_routes, _console_routes, _acl_routes,
    )  # fmt: skip
    others = [_checked(_with_pretty(route)) for subject in subjects for route in subject(endpoints)]
    return Table([*map(_with_read_parameters, (*_reads(endpoints), *_key_reads(endpoints))), *others])


def _reads(endpoints: Endpoints) -> Sequence[Route]:
    """The reads that views answer."""
    catalog = endpoints.catalog
    meta, near = ("node-meta",), ("near",)
    return [
        Route("GET", "/v1/catalog/nodes", "Lists the nodes.", *any_datacenter(catalog, CatalogReads.nodes), parameters=meta + near),
        Route("GET", "/v1/catalog/services", "Lists the services with their tags.", catalog.services,
              lambda request: catalog.read(CatalogReads.services_read, request), (*meta, "cached")),
        Route("GET", "/v1/catalog/service/{service}", "Lists the instances of a service.", *any_datacenter(catalog, CatalogReads.service),
              parameters=("tag", *meta, *near, "cached")),
        Route("GET", "/v1/catalog/node/{node}", "Shows a node with its services.", *any_datacenter(catalog, CatalogReads.node)),
        Route("GET", "/v1/catalog/node-services/{node}", "Shows a node with a list of its services.",
              *any_datacenter(catalog, CatalogReads.node_services)),
        Route("GET", "/v1/health/node/{node}", "Lists the checks of a node.", *any_datacenter(catalog, CatalogReads.health_node)),
        Route("GET", "/v1/health/checks/{service}", "Lists the checks of a service.", *any_datacenter(catalog, CatalogReads.health_checks),
              parameters=meta + near),
        Route("GET", "/v1/health/service/{service}", "Lists the instances of a service with their checks.",
              *any_datacenter(catalog, CatalogReads.health_service), parameters=("passing", "tag", *meta, *near, "cached")),
        Route("GET", "/v1/health/state/{state}", "Lists the checks in a state.", *any_datacenter(catalog, CatalogReads.health_state),
              parameters=meta + near),
    ]  # fmt: skip


def _key_reads(endpoints: Endpoints) -> Sequence[Route]:
    """The reads of keys and sessions, which may block."""
    catalog, keys = endpoints.catalog, endpoints.keys
    return [
        Route("GET", "/v1/kv/{key}", "Shows a key, or all keys with a prefix.", keys.get, keys.read,
              ("raw", "recurse", "keys", "separator", "start-after", "limit")),
        Route("GET", "/v1/session/info/{session}", "Shows a session.", *any_datacenter(catalog, watched.session)),
        Route("GET", "/v1/session/node/{node}", "Lists the sessions of a node.", *any_datacenter(catalog, watched.node_sessions)),
        Route("GET", "/v1/session/list", "Lists the sessions.", *any_datacenter(catalog, watched.sessions)),
    ]  # fmt: skip


def _key_routes(endpoints: Endpoints) -> Sequence[Route]:
    keys, sessions = endpoints.keys, endpoints.sessions
    return [
        Route("PUT", "/v1/kv/{key}", "Writes a key. The body is the value.", keys.put.handle,
              command=keys.put, parameters=("dc", "flags", "cas", "acquire", "release"), media_type=PAYLOAD_TYPE),
        Route("DELETE", "/v1/kv/{key}", "Removes a key, or all keys with a prefix.", keys.delete.handle,
              command=keys.delete, parameters=("dc", "recurse", "cas")),
        Route("PUT", "/v1/txn", "Applies several operations together, or none.", endpoints.transactions.apply,
              parameters=("dc", "stale", "consistent"), body=OperationBody, is_list=True),
        Route("PUT", "/v1/session/create", "Begins a session.", sessions.create, parameters=("dc",), body=SessionBody),
        Route("PUT", "/v1/session/destroy/{session}", "Ends a session.", sessions.destroy, parameters=("dc",)),
        Route("PUT", "/v1/session/renew/{session}", "Renews a session.", sessions.renew, parameters=("dc",)),
    ]  # fmt: skip


def _query_routes(endpoints: Endpoints) -> Sequence[Route]:
    queries = endpoints.queries
    fresh, blocking = ("dc", "stale", "consistent"), ("dc", "stale", "consistent", "index", "wait")
    return [
        Route("POST", "/v1/query", "Creates a prepared query.", queries.create, parameters=("dc",), body=QueryBody),
        Route("GET", "/v1/query", "Lists the prepared queries.", queries.list, parameters=blocking),
        Route("GET", "/v1/query/{query}", "Shows a prepared query, by ID.", queries.get, parameters=blocking),
        Route("PUT", "/v1/query/{query}", "Replaces a prepared query.", queries.update, parameters=("dc",), body=QueryBody),
        Route("DELETE", "/v1/query/{query}", "Removes a prepared query.", queries.delete, parameters=("dc",)),
        Route("GET", "/v1/query/{query}/execute", "Finds the healthy instances that a query selects, by ID or name.", queries.execute,
              parameters=(*fresh, "cached", "near", "limit")),
        Route("GET", "/v1/query/{query}/explain", "Shows the query that a name selects, with its template filled in.", queries.explain,
              parameters=fresh),
    ]  # fmt: skip


def _descriptions(endpoints: Endpoints) -> Sequence[Route]:
    pages, dns = endpoints.pages, endpoints.dns
    return [
        Route("GET", "/", "Lists the endpoints, as a web page. If the web console is on, browsers get that.", pages.front),
        Route("GET", "/v1/openapi.json", "Describes the API.", pages.openapi),
        Route("GET", "/v1/openapi.html", "Lists the endpoints, as a web page.", pages.front),
        Route("GET", dns_over_https.PATH, "Answers a DNS message (RFC 8484).", dns.get, parameters=("dns",),
              media_type=dns_over_https.MEDIA_TYPE),
        Route("POST", dns_over_https.PATH, "Answers the DNS message in the body.", dns.post, media_type=dns_over_https.MEDIA_TYPE),
    ]  # fmt: skip


def _catalog_routes(endpoints: Endpoints) -> Sequence[Route]:
    datacenters, writes, coordinates = endpoints.datacenters, endpoints.writes, endpoints.coordinates
    return [
        Route("GET", "/v1/catalog/datacenters", "Lists the datacenters.", datacenters.datacenters, parameters=("cached",)),
        Route("PUT", "/v1/catalog/register", "Registers a node, a service, checks.", writes.register.handle,
              command=writes.register, parameters=("dc",), body=RegisterBody),
        Route("PUT", "/v1/catalog/deregister", "Removes a node, a service, a check.", writes.deregister.handle,
              command=writes.deregister, parameters=("dc",), body=DeregisterBody),
        Route("GET", "/v1/coordinate/datacenters", "Lists the network coordinates of the servers of all datacenters.",
              coordinates.datacenters),
        Route("GET", "/v1/coordinate/nodes", "Lists the network coordinates of the nodes.", coordinates.nodes,
              parameters=("dc", "segment", "index", "wait")),
        Route("GET", "/v1/coordinate/node/{node}", "Shows the network coordinate of a node.", coordinates.node,
              parameters=("dc", "segment", "index", "wait")),
        Route("PUT", "/v1/coordinate/update", "Sets the network coordinate of a node without an agent.", coordinates.update,
              parameters=("dc",), body=CoordinateBody),
    ]  # fmt: skip


def _operator_routes(endpoints: Endpoints) -> Sequence[Route]:
    keyring, raft, autopilot = endpoints.keyring, endpoints.raft, endpoints.autopilot
    snapshot, status = endpoints.snapshot, endpoints.status
    return [
        Route("GET", "/v1/operator/keyring", "Lists the gossip keys.", keyring.list_keys, parameters=("relay-factor", "local-only")),
        Route("POST", "/v1/operator/keyring", "Installs a gossip key.", keyring.install, parameters=("relay-factor",), body=KeyBody),
        Route("PUT", "/v1/operator/keyring", "Selects the key that encrypts gossip.", keyring.use, parameters=("relay-factor",),
              body=KeyBody),
        Route("DELETE", "/v1/operator/keyring", "Removes a gossip key.", keyring.remove, parameters=("relay-factor",), body=KeyBody),
        Route("GET", "/v1/operator/raft/configuration", "Lists the servers of the Raft configuration.", raft.configuration,
              parameters=("dc", "stale")),
        Route("DELETE", "/v1/operator/raft/peer", "Removes a server from the Raft configuration.", raft.remove_peer,
              parameters=("dc", "id", "address")),
        Route("POST", "/v1/operator/raft/transfer-leader", "Transfers leadership to another server.", raft.transfer_leader,
              parameters=("dc", "id")),
        Route("GET", "/v1/operator/autopilot/configuration", "Shows the autopilot configuration.", autopilot.configuration,
              parameters=("dc",)),
        Route("PUT", "/v1/operator/autopilot/configuration", "Changes the autopilot configuration.", autopilot.set_configuration,
              parameters=("dc", "cas"), body=ConfigurationBody),
        Route("GET", "/v1/operator/autopilot/health", "Shows the health of the servers.", autopilot.health, parameters=("dc",)),
        Route("GET", "/v1/operator/autopilot/state", "Shows the state of the servers in autopilot.", autopilot.state, parameters=("dc",)),
        Route("GET", "/v1/snapshot", "Saves the catalog as a file.", snapshot.save, parameters=("dc", "stale", "consistent"),
              media_type=FILE_TYPE),
        Route("PUT", "/v1/snapshot", "Restores the catalog from a file.", snapshot.restore, parameters=("dc",), media_type=FILE_TYPE,
              streams_body=True),
        Route("GET", "/v1/status/leader", "Names the leader.", status.leader, parameters=("dc",)),
        Route("GET", "/v1/status/peers", "Names the servers.", status.peers, parameters=("dc",)),
    ]  # fmt: skip


def _agent_routes(endpoints: Endpoints) -> Sequence[Route]:
    agent, metrics = endpoints.agent, endpoints.metrics
    return [
        Route("GET", "/v1/agent/self", "Describes the agent.", agent.self),
        Route("GET", "/v1/agent/host", "Describes the agent's machine.", agent.host),
        Route("GET", "/v1/agent/members", "Lists the members.", agent.members, parameters=("wan", "filter")),
        Route("PUT", "/v1/agent/join/{address}", "Joins another member.", agent.join, parameters=("wan",)),
        Route("PUT", "/v1/agent/leave", "Leaves the cluster and stops.", agent.leave),
        Route("PUT", "/v1/agent/force-leave/{node}", "Marks a failed member as left.", agent.force_leave,
              parameters=("prune", "wan")),
        Route("PUT", "/v1/agent/reload", "Reloads the configuration.", agent.reload),
        Route("PUT", "/v1/agent/maintenance", "Puts the node into maintenance.", agent.maintenance, parameters=("enable", "reason")),
        Route("GET", "/v1/agent/version", "Shows the version.", agent.version),
        Route("GET", "/v1/agent/monitor", "Streams the log.", agent.monitor, parameters=("loglevel", "logjson")),
        Route("GET", "/v1/agent/metrics", "Shows metrics.", metrics.metrics, parameters=("format",)),
    ]  # fmt: skip


def _agent_token_routes(endpoints: Endpoints) -> Sequence[Route]:
    if endpoints.agent_token is None:
        return ()
    about = "Replaces one of the tokens that the agent acts for."
    return [Route("PUT", "/v1/agent/token/{type}", about, endpoints.agent_token.set, body=AgentTokenBody)]


def _event_routes(endpoints: Endpoints) -> Sequence[Route]:
    events = endpoints.events
    return [
        Route("PUT", "/v1/event/fire/{name}", "Sends a user event to every agent. The body is its payload.", events.fire,
              parameters=("dc", "node", "service", "tag"), media_type=PAYLOAD_TYPE),
        Route("GET", "/v1/event/list", "Lists the last user events that reached this agent.", events.list,
              parameters=("name", "index", "wait")),
    ]  # fmt: skip


def _console_routes(endpoints: Endpoints) -> Sequence[Route]:
    """Names are in the query, because a path cannot have every name (``request.clean_path``)."""
    console = endpoints.console
    rows = ("dc", "q", "state", "tag", "sort", "after", "limit")
    return [
        Route("GET", "/v1/console/now", "Shows what is wrong, the worst first, and the last changes.", console.now, parameters=("dc",)),
        Route("GET", "/v1/console/services", "Lists the services with their state.", console.services, parameters=rows),
        Route("GET", "/v1/console/nodes", "Lists the nodes with their state.", console.nodes, parameters=(*rows, "node")),
        Route("GET", "/v1/console/instances", "Lists the instances of a service or a node, and says of each whether it is in DNS.",
              console.instances, parameters=(*rows, "service", "node", "id")),
        Route("GET", "/v1/console/changes", "Lists what changed, the newest first.", console.changes,
              parameters=("dc", "since", "until", "last", "kind", "q", "service", "node", "before", "limit")),
        Route("GET", "/v1/console/history", "Shows the state of a service or an instance over time.", console.history,
              parameters=("dc", "service", "node", "id", "last")),
        Route("GET", "/v1/console/impact", "Shows what would be left of each service without a node.", console.impact,
              parameters=("dc", "node")),
        Route("GET", "/v1/console/locks", "Lists the locked keys with the sessions that hold them.", console.locks,
              parameters=("dc", "q", "after", "limit")),
        Route("GET", "/v1/console/find", "Finds services, nodes, addresses, tags and keys.", console.find, parameters=("dc", "q", "limit")),
        Route("GET", "/v1/console/cluster", "Shows how the servers are, and how many may fail.", console.cluster, parameters=("dc",)),
        Route("GET", "/v1/console/coordinates", "Lists the network coordinates of the nodes, in short.", console.coordinates,
              parameters=("dc",)),
        Route("GET", "/v1/console/watch", "Streams a list and its changes, as server-sent events.", console.watch,
              parameters=("list", *rows, "service", "node", "id", "since", "until", "last", "kind", "before"), media_type=EVENT_STREAM),
    ]  # fmt: skip


def _local_routes(endpoints: Endpoints) -> Sequence[Route]:
    local = endpoints.local
    return [
        Route("GET", "/v1/agent/services", "Lists this node's services.", local.services, parameters=("filter",)),
        Route("GET", "/v1/agent/service/{service}", "Shows a service of this node.", local.service, parameters=("hash", "wait")),
        Route("GET", "/v1/agent/health/service/id/{service}", "Shows the health of a service.", local.health_by_id,
              parameters=("format",)),
        Route("GET", "/v1/agent/health/service/name/{service}", "Shows the health of all services with a name.", local.health_by_name,
              parameters=("format",)),
        Route("PUT", "/v1/agent/service/register", "Registers a service of this node.", local.register_service,
              parameters=("replace-existing-checks",), body=AgentServiceBody),
        Route("PUT", "/v1/agent/service/deregister/{service}", "Removes a service of this node.", local.deregister_service),
        Route("PUT", "/v1/agent/service/maintenance/{service}", "Puts a service into maintenance.", local.service_maintenance,
              parameters=("enable", "reason")),
        Route("GET", "/v1/agent/checks", "Lists this node's checks.", local.checks, parameters=("filter",)),
        Route("PUT", "/v1/agent/check/register", "Registers a check of this node.", local.register_check, body=AgentCheckBody),
        Route("PUT", "/v1/agent/check/deregister/{check}", "Removes a check of this node.", local.deregister_check),
        Route("PUT", "/v1/agent/check/pass/{check}", "Sets a TTL check to passing.", local.check_pass, parameters=("note",)),
        Route("PUT", "/v1/agent/check/warn/{check}", "Sets a TTL check to warning.", local.check_warn, parameters=("note",)),
        Route("PUT", "/v1/agent/check/fail/{check}", "Sets a TTL check to critical.", local.check_fail, parameters=("note",)),
        Route("PUT", "/v1/agent/check/update/{check}", "Sets a TTL check and its output.", local.check_update, body=TtlBody),
    ]  # fmt: skip


def _acl_routes(endpoints: Endpoints) -> Sequence[Route]:
    if endpoints.acl is None:
        return ()
    acl, logins, questions, templates = endpoints.acl.records, endpoints.acl.logins, endpoints.acl.questions, endpoints.acl.templates
    return [
        Route("POST", "/v1/acl/login", "Makes a token for the credentials of another system.", logins.login,
              parameters=("dc",), body=LoginBody),
        Route("POST", "/v1/acl/logout", "Removes a token that a login made.", logins.logout, parameters=("dc",)),
        Route("POST", "/v1/internal/acl/authorize", "Answers what the token may do.", questions.authorize, body=QuestionBody, is_list=True),
        Route("PUT", "/v1/acl/explain", "Explains what a token may do with a request.", questions.explain, body=ExplainBody),
        Route("GET", "/v1/acl/templated-policies", "Lists the templates of policies.", templates.list),
        Route("GET", "/v1/acl/templated-policy/name/{name}", "Shows a template of policies.", templates.get),
        Route("POST", "/v1/acl/templated-policy/preview/{name}", "Shows the policy that a template makes.", templates.preview,
              body=VariablesBody),
        Route("PUT", "/v1/acl/bootstrap", "Creates the first management token.", acl.bootstrap, parameters=("dc",), body=BootstrapBody),
        Route("GET", "/v1/acl/replication", "Shows the replication of access control.", acl.replication),
        *_record_routes(acl, AccessKind.TOKEN, "token", "accessor", acl.set_token, TokenBody,
                        ("policy", "role", "authmethod", "servicename")),
        *_record_routes(acl, AccessKind.POLICY, "policy", "policy", acl.set_policy, PolicyBody),
        Route("GET", "/v1/acl/policy/name/{name}", "Shows the policy with a name.", acl.get(AccessKind.POLICY, by_name=True),
              parameters=("dc",)),
        *_record_routes(acl, AccessKind.ROLE, "role", "role", acl.set_role, RoleBody, ("policy",)),
        Route("GET", "/v1/acl/role/name/{name}", "Shows the role with a name.", acl.get(AccessKind.ROLE, by_name=True),
              parameters=("dc",)),
        *_record_routes(acl, AccessKind.AUTH_METHOD, "auth-method", "name", acl.set_auth_method, AuthMethodBody),
        *_record_routes(acl, AccessKind.BINDING_RULE, "binding-rule", "rule", acl.set_binding_rule, BindingRuleBody, ("authmethod",)),
    ]  # fmt: skip


def _record_routes(
    acl: AclEndpoints, kind: AccessKind, path: str, name: str, write: Handler, body: type[Struct], filters: Sequence[str] = ()
) -> Sequence[Route]:
    """The routes of one kind of record. ``name`` is the name of the ID in the path."""
    what = path.replace("-", " ")
    several = "policies" if path == "policy" else f"{path}s"
    article = "an" if path.startswith("a") else "a"
    return [
        Route("PUT", f"/v1/acl/{path}", f"Creates {article} {what}.", write, parameters=("dc",), body=body),
        Route("GET", f"/v1/acl/{path}/{{{name}}}", f"Shows {article} {what}.", acl.get(kind), parameters=("dc", "index", "wait")),
        Route("PUT", f"/v1/acl/{path}/{{{name}}}", f"Changes {article} {what}.", write, parameters=("dc",), body=body),
        Route("DELETE", f"/v1/acl/{path}/{{{name}}}", f"Removes {article} {what}.", acl.delete(kind), parameters=("dc",)),
        Route(
            "GET",
            f"/v1/acl/{several}",
            f"Lists the {several.replace('-', ' ')}.",
            acl.list(kind),
            parameters=("dc", *filters, "filter", "index", "wait"),
        ),
    ]


def any_datacenter(catalog: AllDatacenters, prepare: Callable[[CatalogReads, Request], Read]) -> tuple[Handler, PrepareRead]:
    """``handle`` and ``read`` of a route for a catalog read, in the datacenter that the request names. ``prepare`` is the endpoint."""
    return lambda request: catalog.handle(prepare, request), lambda request: catalog.read(prepare, request)


def _checked(route: Route) -> Route:
    """The route with the checks that come before its handler."""
    handle = route.handle
    namespaced, reading = route.path.startswith(NAMESPACED), route.method == "GET" and route.path.startswith(READ_PATHS)
    if handle is None or not (namespaced or reading):
        return route

    async def checked(request: Request) -> Answer | StreamedAnswer:
        if namespaced:
            check_partition(request)
            check_namespace(request)
        if reading:
            check_read_parameters(request)
        return await handle(request)

    return replace(route, handle=checked)


def _with_pretty(route: Route) -> Route:
    """Adds ``?pretty`` to routes that answer with JSON."""
    renders = route.method == "GET" and route.media_type == JSON_TYPE and route.path.startswith("/v1/") and route.path not in UNRENDERED
    return replace(route, parameters=(*route.parameters, "pretty")) if renders else route


def _with_read_parameters(route: Route) -> Route:
    return replace(route, parameters=(*READ_PARAMETERS, *route.parameters))
