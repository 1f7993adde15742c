"""Finds what the token of a request may do, and asks for the permissions that its endpoint always needs.

Permissions on names that only the body or a record has are decided where the record is: in the catalog, and in the agent for its own state.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, TypeVar

from rostra.common.access.levels import Resource
from rostra.common.model.secret import is_secret
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.errors import NoPath, Timeout, Unavailable
from rostra.gateway.api.base.permissions import UNCHECKED, On, Right
from rostra.gateway.api.base.remote_datacenters import Datacenters, no_path, other_datacenter
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.request_token import token_in
from rostra.views.access.callers import EVERYBODY, Callers, TokenPermissions

T = TypeVar("T")

DECIDED_LATER: Final = frozenset({Resource.KEY, Resource.KEYRING})
"""The catalog knows the exact name of a key. A refusal about the keyring has a form of its own."""


class Guard:
    """``default_token`` returns the token of requests that have none. Without ``callers``, every token may do everything here, and only the
    catalog decides. A request for another datacenter has the permissions that its token has there: tokens are not shared."""

    def __init__(
        self,
        node: str,
        callers: Callers | None = None,
        default_token: Callable[[], str] = lambda: "",
        *,
        is_on: bool = False,
        datacenter: str = "",
        datacenters: Datacenters | None = None,
    ) -> None:
        self.is_configured = is_on
        """Whether this process has the block ``acl``, and so the routes of access control."""
        self._node = node
        self._callers = callers
        self.default_token = default_token
        self._datacenter = datacenter
        self._datacenters = datacenters

    @property
    def is_on(self) -> bool:
        """Whether this process looks tokens up. It changes when the catalog says so."""
        return self.is_configured if self._callers is None else self._callers.is_on

    def secret_of(self, request: Request) -> str:
        return self.secret_in(request.parameters, request.headers)

    def secret_in(self, parameters: Parameters, headers: Mapping[str, str]) -> str:
        """The secret that a request acts for. Without access control, a text that cannot be passed on counts as no token."""
        secret = token_in(parameters, headers) or self.default_token()
        return secret if not secret or self.is_on or is_secret(secret) else ""

    def permissions_now(self, secret: str) -> TokenPermissions | None:
        """The permissions of a token in this datacenter; None if they must be looked up first."""
        return EVERYBODY if self._callers is None else self._callers.permissions_now(secret)

    def admit_now(self, route: Route, request: Request) -> Request | None:
        """The request with its token and permissions. None if these must be looked up first. Raises as ``_admit`` does."""
        secret = self.secret_of(request)
        if not secret and not self.is_on:
            return request
        needed = route.permissions_for(request)
        callers = self._callers_for(route, request) if needed else None
        permissions = EVERYBODY if callers is None else callers.permissions_now(secret)
        return None if permissions is None else self._admit(request, needed, secret, permissions)

    async def act_for(self, route: Route, request: Request, work: Callable[[Request], Awaitable[T]]) -> T:
        """Lets the present task act for the token of the request, and returns what ``work`` makes of the admitted request. If the
        permissions change before a read has its result, it is admitted and begun again. Raises ``PermissionDenied`` also for an unknown
        token."""
        secret = self.secret_of(request)
        TOKEN.set(secret)
        CLIENT.set("" if route.method == "GET" else request.client)
        if not secret and not self.is_on:
            return await work(request)
        needed = route.permissions_for(request)
        callers = self._callers_for(route, request) if needed else None

        async def attempt(permissions: TokenPermissions) -> T:
            return await work(self._admit(request, needed, secret, permissions))

        if callers is None:
            return await attempt(EVERYBODY)
        if route.answers_unchecked:
            try:
                await callers.permissions(secret)
            except (Unavailable, Timeout):
                return await attempt(UNCHECKED)
        return await (callers.while_current(secret, attempt) if route.method == "GET" else attempt(await callers.permissions(secret)))

    def _callers_for(self, route: Route, request: Request) -> Callers | None:
        """Who knows the permissions of the request's token: the datacenter that it asks, if the endpoint can ask another one."""
        named = request.parameters.get("dc") if "dc" in request.parameters else ""
        elsewhere = other_datacenter(named, self._datacenter) if named and "dc" in route.parameters else ""
        if not elsewhere or self._callers is None or self._datacenters is None:
            return self._callers
        try:
            return self._datacenters.reach(elsewhere).callers
        except NoPath as error:
            if not self.is_on:  # the catalog may know a path already
                return self._callers
            raise no_path(error) from error

    def _admit(self, request: Request, needed: Sequence[Right], secret: str, permissions: TokenPermissions) -> Request:
        """Raises ``PermissionDenied`` if the token lacks a right that the endpoint always needs."""
        for right in needed:
            if right.hides or right.either or right.on is On.ELSEWHERE or right.resource in DECIDED_LATER:
                continue
            if right.on is On.BELOW:
                permissions.caller.require_all(right.resource, right.level, request.tail)
            else:
                name = request.tail if right.on is On.PATH else self._node if right.on is On.AGENT else ""
                permissions.caller.require(right.resource, right.level, name)
        return request.acting(secret, permissions)
