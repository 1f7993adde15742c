"""Resolves the token of a request, and checks the permissions that its route always needs.

Permissions on names that occur only in the body or in a record are checked where the record is: in the catalog, or in the agent for its own
state.

An agent authorizes its own join, leave, reload and maintenance. They are unrestricted if it has no ``acl`` block and has not yet contacted
a server.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from rostra.common.access.levels import Resource
from rostra.common.model.secret import is_secret
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.errors import NoPath, Timeout, Unavailable
from rostra.gateway.api.base.permissions import UNCHECKED, On, Requirement
from rostra.gateway.api.base.remote_datacenters import Datacenters, no_path, other_datacenter
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.request_token import token_in
from rostra.views.access.callers import EVERYBODY, Callers, TokenPermissions

CHECKED_ELSEWHERE: Final = frozenset({Resource.KEY, Resource.KEYRING})
"""Resources that the guard does not check. Only the catalog knows the exact name of a key, and keyring errors have their own format."""


class Guard:
    """Authorizes requests. ``default_token`` returns the token for requests that have none. ``callers`` resolves tokens to permissions;
    without it, the guard allows everything, and only the catalog decides. A request for another datacenter gets the permissions that its
    token has there, because tokens are not shared."""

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
        """Whether this process has an ``acl`` block in its configuration, and so the routes for access control."""
        self._node = node
        self._callers = callers
        self.default_token = default_token
        self._datacenter = datacenter
        self._datacenters = datacenters

    @property
    def is_on(self) -> bool:
        """Whether this process enforces ACLs. The catalog can change that at run time."""
        return self.is_configured if self._callers is None else self._callers.is_on

    def secret_of(self, request: Request) -> str:
        return self.secret_in(request.parameters, request.headers)

    def secret_in(self, parameters: Parameters, headers: Mapping[str, str]) -> str:
        """Returns the secret of the request's token, or the default token. Without access control, a malformed secret counts as no
        token."""
        secret = token_in(parameters, headers) or self.default_token()
        return secret if not secret or self.is_on or is_secret(secret) else ""

    def permissions_now(self, secret: str) -> TokenPermissions | None:
        """Returns the cached permissions of a token in this datacenter, or None if they must be looked up first."""
        return EVERYBODY if self._callers is None else self._callers.cached_permissions(secret)

    def admit_now(self, route: Route, request: Request) -> Request | None:
        """Checks the request without waiting, and returns it with its token and permissions. Returns None if these must be looked up first.
        Raises ``PermissionDenied`` if the token lacks a permission that the route always needs."""
        secret = self.secret_of(request)
        if not secret and not self.is_on:
            return request
        needed = route.permissions_for(request)
        callers = self._callers_for(route, request) if needed else None
        permissions = EVERYBODY if callers is None else callers.cached_permissions(secret)
        return None if permissions is None else self._admit(request, needed, secret, permissions)

    async def act_for[T](self, route: Route, request: Request, work: Callable[[Request], Awaitable[T]]) -> T:
        """Sets the request's token for the current task, checks the request, and returns the result of ``work`` for it. If the permissions
        change before a read has its result, the read is checked and started again. Raises ``PermissionDenied`` also for an unknown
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
        if route.allows_unchecked_token:
            try:
                await callers.permissions(secret)
            except Unavailable, Timeout:
                # no server can check the token: continue without any permission
                return await attempt(UNCHECKED)
        return await (callers.while_current(secret, attempt) if route.method == "GET" else attempt(await callers.permissions(secret)))

    async def continue_read[T](self, secret: str, work: Callable[[TokenPermissions], Awaitable[T]]) -> T:
        """Like ``act_for``, for a read in this datacenter that was admitted without a task. If the permissions change, ``work`` starts
        again with the new ones, and must check them."""
        TOKEN.set(secret)
        CLIENT.set("")
        if self._callers is None or not (secret or self.is_on):
            return await work(EVERYBODY)
        return await self._callers.while_current(secret, work)

    def _callers_for(self, route: Route, request: Request) -> Callers | None:
        """Returns the token resolver for the datacenter that the request names, if the route supports ``?dc``, and otherwise the local
        one."""
        named = request.parameters.get("dc") if "dc" in request.parameters else ""
        remote = other_datacenter(named, self._datacenter) if named and "dc" in route.parameters else ""
        if not remote or self._callers is None or self._datacenters is None:
            return self._callers
        try:
            return self._datacenters.reach(remote).callers
        except NoPath as error:
            if not self.is_on:  # leave the request to the catalog, which may already know a path to that datacenter
                return self._callers
            raise no_path(error) from error

    def _admit(self, request: Request, needed: Sequence[Requirement], secret: str, permissions: TokenPermissions) -> Request:
        """Raises ``PermissionDenied`` if the token lacks a permission that the endpoint always needs."""
        # Skipped are permissions whose absence only filters the response (``hides``), those of which any one suffices, and those that are
        # checked elsewhere.
        for permission in needed:
            if (
                permission.hides
                or permission.is_alternative
                or permission.on is On.BODY_OR_RECORD
                or permission.resource in CHECKED_ELSEWHERE
            ):
                continue
            if permission.on is On.PATH_PREFIX:
                permissions.caller.require_all(permission.resource, permission.level, request.tail)
            else:
                name = request.tail if permission.on is On.PATH else self._node if permission.on is On.AGENT else ""
                permissions.caller.require(permission.resource, permission.level, name)
        return request.with_token(secret, permissions)
