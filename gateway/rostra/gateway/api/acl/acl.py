"""``/v1/acl``: policies, roles, tokens, auth methods and binding rules. https://developer.hashicorp.com/consul/api-docs/acl

These endpoints exist only if access control is on. ``request.tail`` is the rest of the path after the route's prefix: an ID or a name. As
in Consul, a rejected record gets a 500, because provisioning tools compare the status and the text.
"""

from collections.abc import Awaitable, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from rostra.common.loop.time_slices import in_slices, start_request
from rostra.common.model.access import AccessKind, AccessRecord, Token
from rostra.common.model.consistency import Consistency, Contact
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.catalog import ReadOptions, Result
from rostra.common.rpc.caller import TOKEN
from rostra.errors import NotFound, PermissionDenied
from rostra.gateway.api.acl import requests
from rostra.gateway.api.acl.records import acl_record, expanded_record, replication_record, token_record, token_uses_record
from rostra.gateway.api.acl.requests import AuthMethodBody, BindingRuleBody, BootstrapBody, PolicyBody, RoleBody, TokenBody
from rostra.gateway.api.base.endpoint_group import EndpointContext, EndpointGroup
from rostra.gateway.api.base.permissions import ACL_READ, ACL_WRITE, NO_PERMISSIONS
from rostra.gateway.api.base.rejected_writes import refused_as_in_consul
from rostra.gateway.api.base.route import TENANCY_CHECKS, UNKNOWN_NAME, Handler, Route
from rostra.gateway.http.bodies import Body
from rostra.gateway.http.encoding import encode_json, join_list
from rostra.gateway.http.request import Request, is_set
from rostra.gateway.http.response import Header, HttpError, HttpResponse, header_text, text_response
from rostra.gateway.reads.reads import contact_headers

MAX_WARNINGS: Final = 10
"""Maximum number of warnings in a response."""
ACL_NOT_FOUND: Final = "ACL not found"
ID_LABELS: Final = {
    AccessKind.POLICY: "policy ID",
    AccessKind.ROLE: "role ID",
    AccessKind.TOKEN: "token ID",
    AccessKind.AUTH_METHOD: "auth method name",
    AccessKind.BINDING_RULE: "binding rule ID",
}


class AclEndpointGroup(EndpointGroup):
    """Base class of the endpoints that exist only with access control."""

    def __init__(self, context: EndpointContext, acl: AccessClient) -> None:
        super().__init__(context)
        self._acl = acl

    def _acl_client(self, request: Request) -> AccessClient:
        """Returns the ACL client for the datacenter that the request names."""
        return self._acl.of(self._remote_datacenter(request))


class AclEndpoints(AclEndpointGroup):
    """The endpoints for ACL records. The catalog authorizes each request by its token."""

    def routes(self) -> Sequence[Route]:
        route = partial(Route, parameters=("dc",), checks=TENANCY_CHECKS)
        by_name = partial(route, permissions=ACL_READ, version=self._versions.catalog)
        return [
            route("PUT", "/v1/acl/bootstrap", "Creates the first management token.", self.bootstrap, NO_PERMISSIONS, body=BootstrapBody),
            route("GET", "/v1/acl/replication", "Shows the ACL replication status.", self.replication, NO_PERMISSIONS,
                  version=self._versions.catalog_and_token),
            by_name("GET", "/v1/acl/policy/name/{name}", "Shows a policy by name.", partial(self.get_by_name, AccessKind.POLICY)),
            by_name("GET", "/v1/acl/role/name/{name}", "Shows a role by name.", partial(self.get_by_name, AccessKind.ROLE)),
            *self._routes_of(AccessKind.TOKEN, "accessor", self.set_token, TokenBody, ("policy", "role", "authmethod", "servicename")),
            route("GET", "/v1/acl/token-uses/{accessor}", "Lists what depends on a token.", self.token_uses, ACL_READ, errors=UNKNOWN_NAME),
            *self._routes_of(AccessKind.POLICY, "policy", self.set_policy, PolicyBody),
            *self._routes_of(AccessKind.ROLE, "role", self.set_role, RoleBody, ("policy",)),
            *self._routes_of(AccessKind.AUTH_METHOD, "name", self.set_auth_method, AuthMethodBody),
            *self._routes_of(AccessKind.BINDING_RULE, "rule", self.set_binding_rule, BindingRuleBody, ("authmethod",)),
        ]  # fmt: skip

    def _routes_of(self, kind: AccessKind, name: str, write: Handler, body: type[Body], filters: Sequence[str] = ()) -> Sequence[Route]:
        """Returns the routes for one kind of record. ``name`` is the name of the path parameter that holds the ID."""
        route = partial(Route, checks=TENANCY_CHECKS)
        what = kind.name.lower().replace("_", " ")
        one, several = f"{'an' if what.startswith('a') else 'a'} {what}", "policies" if what == "policy" else f"{what}s"
        path = f"/v1/acl/{what.replace(' ', '-')}"
        expanded = ("expanded",) if kind is AccessKind.TOKEN else ()
        with_id = f"{path}/{{{name}}}"
        return [
            route("PUT", path, f"Creates {one}.", write, ACL_WRITE, ("dc",), body=body),
            route("GET", with_id, f"Shows {one}.", partial(self.get, kind), ACL_READ, ("dc", *expanded, "index", "wait"),
                  permissions_if=(partial(_is_own_token, kind), NO_PERMISSIONS), version=self._versions.catalog),
            route("PUT", with_id, f"Updates {one}.", write, ACL_WRITE, ("dc",), body=body),
            route("DELETE", with_id, f"Deletes {one}.", partial(self.delete, kind), ACL_WRITE, ("dc",)),
            route("GET", f"/v1/acl/{several.replace(' ', '-')}", f"Lists the {several}.", partial(self.list, kind), ACL_READ,
                  ("dc", *filters, "filter", "index", "wait"), version=self._versions.catalog),
        ]  # fmt: skip

    async def bootstrap(self, request: Request) -> HttpResponse:
        """Creates the first management token. The response also has the secret as ``ID``, for old clients."""
        token = await refused_as_in_consul(self._acl_client(request).bootstrap(requests.bootstrap_secret(request.body)))
        return self._json(request, token_record(token, is_bootstrap=True))

    async def replication(self, request: Request) -> HttpResponse:
        """The status in a secondary datacenter changes without a commit, so that response expires immediately."""
        found = await refused_as_in_consul(self._acl_client(request).replication())
        return replace(self._json(request, replication_record(found)), expires_ns=1 if found.primary else 0)

    async def set_token(self, request: Request) -> HttpResponse:
        """Creates, changes or clones a token."""
        accessor_id, is_clone = request.tail.removesuffix("/clone"), request.tail.endswith("/clone")
        if is_clone:
            clone = self._acl_client(request).clone(accessor_id, requests.clone_description(request.body))
            return self._json(request, acl_record(await refused_as_in_consul(clone)))
        token, ttl_ns = requests.token_from_body(request.body, accessor_id)
        return await self._set(request, token, create=not accessor_id, ttl_ns=ttl_ns)

    async def token_uses(self, request: Request) -> HttpResponse:
        found = await self._acl_client(request).token_uses(_required(request.tail, ID_LABELS[AccessKind.TOKEN]))
        return self._json(request, token_uses_record(found))

    async def set_policy(self, request: Request) -> HttpResponse:
        return await self._set(request, requests.policy_from_body(request.body, request.tail), create=not request.tail)

    async def set_role(self, request: Request) -> HttpResponse:
        return await self._set(request, requests.role_from_body(request.body, request.tail), create=not request.tail)

    async def set_auth_method(self, request: Request) -> HttpResponse:
        return await self._set(request, requests.auth_method_from_body(request.body, request.tail), create=not request.tail)

    async def set_binding_rule(self, request: Request) -> HttpResponse:
        return await self._set(request, requests.binding_rule_from_body(request.body, request.tail), create=not request.tail)

    async def own_token(self, request: Request) -> HttpResponse:
        """Returns the token that the request carries, with its secret. This needs no permission."""
        acl, secret = self._acl_client(request), TOKEN.get()
        if not secret:
            raise PermissionDenied(ACL_NOT_FOUND)
        options = self._read_options(request)
        if options.consistency is Consistency.DEFAULT:  # every server knows its tokens, also without a leader
            options = replace(options, consistency=Consistency.STALE)
        result = await self._wait(acl.own_token(secret, options), options)
        if is_set(request.parameters, "expanded"):
            return await self._expanded(request, result.value.accessor_id, secret)
        return until_expiry(self._json(request, token_record(replace(result.value, secret_id=secret)), _read_headers(result)), result.value)

    async def get(self, kind: AccessKind, request: Request) -> HttpResponse:
        if _is_own_token(kind, request):
            return await self.own_token(request)
        record_id = _required(request.tail, ID_LABELS[kind])
        if kind is AccessKind.TOKEN and is_set(request.parameters, "expanded"):
            return await self._expanded(request, record_id)
        return await self._show(request, kind, record_id)

    async def get_by_name(self, kind: AccessKind, request: Request) -> HttpResponse:
        return await self._show(request, kind, "", _required(request.tail, f"{kind.name.lower()} Name"))

    async def list(self, kind: AccessKind, request: Request) -> HttpResponse:
        options = self._read_options(request)
        found = self._acl_client(request).list(
            kind,
            options,
            policy=request.parameters.get("policy"),
            role=request.parameters.get("role"),
            auth_method=request.parameters.get("authmethod"),
            service=request.parameters.get("servicename"),
            secrets=True,
        )
        result = await self._wait(found, options)
        records = in_slices(result.value, await start_request())
        body = join_list([encode_json(acl_record(record, listed=True)) async for record in records])
        return until_expiry(self._encoded(request, body, _read_headers(result)), *result.value)

    async def delete(self, kind: AccessKind, request: Request) -> HttpResponse:
        """Deletes a record. Returns ``true`` also for an unknown one."""
        await refused_as_in_consul(self._acl_client(request).delete(kind, _required(request.tail, ID_LABELS[kind])))
        return self._json(request, True)

    async def _set(self, request: Request, record: AccessRecord, *, create: bool, ttl_ns: int = 0) -> HttpResponse:
        """Creates or replaces a record. Policy rules that have no effect are reported in warning headers."""
        setting = self._acl_client(request).set(record, create=create, ttl_ns=ttl_ns)
        try:
            stored, warnings = await refused_as_in_consul(setting)
        except NotFound as error:
            raise HttpError(500, str(error)) from None
        warning_headers = [(b"X-Rostra-Warning", header_text(warning)) for warning in warnings[:MAX_WARNINGS]]
        return self._json(request, acl_record(stored), warning_headers)

    async def _show(self, request: Request, kind: AccessKind, record_id: str, name: str = "") -> HttpResponse:
        options = self._read_options(request)
        try:
            result = await self._wait(self._acl_client(request).get(kind, record_id, options, name=name), options)
        except NotFound:
            if kind is AccessKind.TOKEN:  # as in Consul; py-consul would return None for a 404
                raise PermissionDenied(ACL_NOT_FOUND) from None
            return _missing(kind)
        return until_expiry(self._json(request, acl_record(result.value), _read_headers(result)), result.value)

    async def _expanded(self, request: Request, accessor_id: str, secret: str = "") -> HttpResponse:
        """Returns a token with its policies and roles. This needs acl:read, even for the request's own token. ``secret`` is the token's
        secret if the caller already knows it."""
        options = self._read_options(request)
        try:
            result = await self._wait(self._acl_client(request).expanded(accessor_id, options), options)
        except NotFound:
            raise PermissionDenied(ACL_NOT_FOUND) from None
        token, expansion = result.value
        record = expanded_record(replace(token, secret_id=secret or token.secret_id), expansion)
        return until_expiry(self._json(request, record, _read_headers(result)), token)

    async def _wait[T](self, response: Awaitable[Result[T]], options: ReadOptions) -> Result[T]:
        """Awaits the result of a read. A blocking query occupies one of the shared query slots meanwhile."""
        with self._query_slots if options.wait_index else nullcontext():
            return await refused_as_in_consul(response)

    def _read_options(self, request: Request) -> ReadOptions:
        options = self._options(request)
        return ReadOptions(options.consistency, options.index, options.wait_s, request.parameters.get("filter"))


def until_expiry(response: HttpResponse, *shown: AccessRecord) -> HttpResponse:
    """Limits the reuse of a response to the life of the tokens that it shows, because a token expires without a write."""
    ends_ns = (each.expiration_time_ns for each in shown if isinstance(each, Token) and each.expiration_time_ns)
    return replace(response, expires_ns=min(ends_ns, default=0))


def _is_own_token(kind: AccessKind, request: Request) -> bool:
    return kind is AccessKind.TOKEN and request.tail == "self"


def _missing(kind: AccessKind) -> HttpResponse:
    """Returns the response for a missing record other than a token. Clients written for Consul before 1.15, which returned 403 for a
    policy, search the text for ``ACL not found``."""
    if kind is AccessKind.POLICY:
        return text_response(404, f"Requested policy does not exist: {ACL_NOT_FOUND}")
    return HttpResponse(404)


def _required(name: str, what: str) -> str:
    if not name:
        raise HttpError(400, f"Bad request: Missing {what}")
    return name


def _read_headers(result: Result[Any]) -> Sequence[Header]:
    return contact_headers(result.index, Contact(known_leader=result.known_leader, last_contact_ms=result.last_contact_ms))
