"""Endpoints that check what a token may do, and explain why.

Consul's console uses ``/v1/internal/acl/authorize``. Only rostra has ``/v1/acl/explain``: it takes the method and path of a request, looks
up the permissions of that route, and has the catalog check each of them.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from msgspec import UNSET, Struct, UnsetType, field

from rostra.common.access.authorization_checks import (
    AuthorizationCheck,
    AuthorizationDecision,
    parse_authorization_check,
    validate_check_count,
)
from rostra.common.access.levels import UNNAMED
from rostra.errors import BadRequest
from rostra.gateway.api.acl.acl import AclEndpointGroup
from rostra.gateway.api.acl.logins import DECODE_ERROR_PREFIX
from rostra.gateway.api.base.permissions import NO_PERMISSIONS, On, Requirement
from rostra.gateway.api.base.route import Route, Table
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Parameters, Request, decode_path
from rostra.gateway.http.response import HttpError, HttpResponse


class QuestionBody(Body):
    """An authorization check in ``POST /v1/internal/acl/authorize``."""

    resource: str = ""
    segment: str = ""
    access: str = ""


class ExplainBody(Body):
    """``PUT /v1/acl/explain``. ``names`` lists the names in the request's body, by resource: ``{"service": "web"}``."""

    token: str = ""
    method: str = "GET"
    path: str = ""
    names: dict[str, str] = {}


class AuthorizationResultRecord(Struct, rename="pascal"):
    """An authorization check with its result."""

    resource: str
    segment: str | UnsetType
    access: str
    allow: bool


class DecisionRecord(Struct, rename="pascal"):
    """The decision about one permission that a request needs. With ``prefix``, it is needed on every name that starts with ``name``. With
    ``hides``, the request succeeds without the permission, but its response omits the entries. ``granted`` is the level that the token has.
    ``policy``, ``rule`` and ``line`` identify the rule that decides; an empty ``policy`` means the default policy."""

    resource: str
    name: str
    access: str
    allowed: bool
    granted: str
    policy: str
    rule: str
    line: int
    prefix: bool | UnsetType = UNSET
    hides: bool | UnsetType = UNSET


class ExplanationRecord(Struct, rename="pascal"):
    """Whether a request succeeds, and the reasons."""

    accessor_id: str = field(name="AccessorID")
    allowed: bool
    decisions: list[DecisionRecord]


class PermissionCheck(Struct, frozen=True):
    """A permission that a request needs, with the authorization check that the catalog runs for it."""

    check: AuthorizationCheck
    permission: Requirement


class AuthorizationEndpoints(AclEndpointGroup):
    """The endpoints for authorization checks. The catalog makes the decisions."""

    def routes(self, table: Table) -> Sequence[Route]:
        route = partial(Route, permissions=NO_PERMISSIONS, parameters=("dc",), is_read_only=True)
        return [
            route("POST", "/v1/internal/acl/authorize", "Checks the token's permissions.", self.authorize, body=QuestionBody, is_list=True,
                  version=self._versions.catalog_and_token),
            route("PUT", "/v1/acl/explain", "Explains what a token may do with a request.", partial(self.explain, table), body=ExplainBody),
        ]  # fmt: skip

    async def authorize(self, request: Request) -> HttpResponse:
        """Runs the authorization checks in the body against the request's token."""
        bodies = decode_body(request.body, list[QuestionBody], DECODE_ERROR_PREFIX)
        try:
            validate_check_count(len(bodies))
            checks = [parse_authorization_check(each.resource, each.access, each.segment) for each in bodies]
        except BadRequest as error:
            raise HttpError(400, f"Bad request: {error}") from None
        _, results = await self._acl_client(request).explain(checks, "")
        responses = [
            AuthorizationResultRecord(each.resource, each.segment or UNSET, each.access, result.allowed)
            for each, result in zip(bodies, results, strict=True)
        ]
        return self._json(request, responses)

    async def explain(self, table: Table, request: Request) -> HttpResponse:
        """Explains what a token may do with a request. Naming another token by its accessor ID needs acl:read."""
        body = decode_body(request.body, ExplainBody, DECODE_ERROR_PREFIX)
        permissions = permissions_of(table, body.method.upper(), body.path, self._settings.node_name, body.names)
        accessor_id, results = await self._acl_client(request).explain([permission.check for permission in permissions], body.token)
        decisions = [_decision(permission, result) for permission, result in zip(permissions, results, strict=True)]
        allowed = is_permitted(permissions, [result.allowed for result in results])
        return self._json(request, ExplanationRecord(accessor_id, allowed, decisions))


def permissions_of(table: Table, method: str, target: str, node: str, names: Mapping[str, str]) -> Sequence[PermissionCheck]:
    """Returns the permissions that a request with this method and path needs at the agent of ``node``. The path may have a query.

    ``names`` supplies names that are not in the path, by resource: ``{"service": "web"}``. If it is given, permissions on such names are
    checked only for these. If it is empty, they are checked for all names. Raises 400 for an endpoint that does not exist.
    """
    raw_path, _, query = target.encode(errors="replace").partition(b"?")
    path, parameters = decode_path(raw_path), Parameters(query.decode("latin-1"))
    route = table.route(method, path)
    if route is None:
        raise HttpError(400, f"Bad request: unknown endpoint {method} {path}")
    tail = path.removeprefix(route.prefix)
    return list(_permission_checks(route.permissions_for(Request(tail=tail, parameters=parameters)), tail, node, names))


def _permission_checks(permissions: Sequence[Requirement], tail: str, node: str, names: Mapping[str, str]) -> Iterator[PermissionCheck]:
    for permission in permissions:
        # ``on`` says which names the permission is needed on. An empty prefix stands for all names.
        name, is_prefix = {On.PATH: (tail, False), On.PATH_PREFIX: (tail, True), On.AGENT: (node, False)}.get(permission.on, ("", True))
        if permission.on is On.BODY_OR_RECORD and names:
            if permission.resource.value not in names:
                continue
            name, is_prefix = names[permission.resource.value], False
        yield PermissionCheck(
            AuthorizationCheck(permission.resource, permission.level, name, is_prefix and permission.resource not in UNNAMED), permission
        )


def is_permitted(permissions: Sequence[PermissionCheck], allowed: Sequence[bool]) -> bool:
    """Whether a request succeeds. ``allowed`` says for each of its ``permissions`` whether the token has it. Of the alternatives, one
    suffices. A permission with ``hides`` may be missing, because that only filters the response."""
    alternatives = [is_granted for needed, is_granted in zip(permissions, allowed, strict=True) if needed.permission.is_alternative]
    others = [
        is_granted or needed.permission.hides
        for needed, is_granted in zip(permissions, allowed, strict=True)
        if not needed.permission.is_alternative
    ]
    return all(others) and (any(alternatives) or not alternatives)


def _decision(needed: PermissionCheck, result: AuthorizationDecision) -> DecisionRecord:
    check = needed.check
    return DecisionRecord(
        resource=check.resource.value,
        name=check.name,
        access=check.level.word,
        allowed=result.allowed,
        granted=result.granted.word,
        policy=result.policy,
        rule=result.rule,
        line=result.line,
        prefix=(check.is_prefix and check.resource not in UNNAMED) or UNSET,
        hides=needed.permission.hides or UNSET,
    )
