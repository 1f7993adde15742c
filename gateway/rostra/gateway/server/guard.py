"""Finds what the token of a request may do, and asks for the rights that its endpoint always needs.

Rights on names that only the body or a record has are decided where the record is: in the catalog, and in the agent for its own state.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Final, TypeVar

from rostra.common.access.levels import Resource
from rostra.common.model.secret import is_secret
from rostra.common.rpc.caller import CLIENT, TOKEN
from rostra.common.views.callers import EVERYBODY, Callers, Rights
from rostra.errors import NoPath
from rostra.gateway.api.base.remote_datacenters import Datacenters, no_path, other_datacenter
from rostra.gateway.api.base.rights import On
from rostra.gateway.api.base.route import Route
from rostra.gateway.http.request import Parameters, Request
from rostra.gateway.http.request_token import request_token

T = TypeVar("T")

TOKEN_HEADER: Final = b"x-consul-token"
DECIDED_LATER: Final = frozenset({Resource.KEY, Resource.KEYRING})
"""The catalog knows the exact name of a key. A refusal about the keyring has a form of its own."""


class Guard:
    """``default_token`` returns the token of requests that have none. Without ``callers``, every token may do everything here, and only the
    catalog decides. A request for another datacenter has the rights that its token has there: tokens are not shared."""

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
        self._is_on = is_on
        self._node = node
        self._callers = callers
        self._default_token = default_token
        self._datacenter = datacenter
        self._datacenters = datacenters

    @property
    def is_on(self) -> bool:
        """Whether this process looks tokens up. It changes when the catalog says so."""
        return self._is_on if self._callers is None else self._callers.is_on

    def is_idle_for(self, request: Request) -> bool:
        """Whether there is nothing to check, and no token to pass on."""
        return not self.is_on and not self.secret_of(request)

    def secret_of(self, request: Request) -> str:
        """The secret that the request acts for. Without access control, a text that cannot be passed on counts as no token."""
        secret = request_token(request) or self._default_token()
        return secret if self.is_on or is_secret(secret) else ""

    def secret_in(self, query: bytes, headers: Mapping[bytes, bytes]) -> str:
        """``secret_of`` a request that is not parsed yet."""
        if b"token" not in query and TOKEN_HEADER not in headers and b"authorization" not in headers:
            return self._default_token()
        named = {name.decode("latin-1"): headers[name].decode("latin-1") for name in (TOKEN_HEADER, b"authorization") if name in headers}
        return self.secret_of(Request(parameters=Parameters(query.decode("latin-1")), headers=named))

    def rights_now(self, secret: str) -> Rights | None:
        """The rights of a token, if they are known."""
        return EVERYBODY if self._callers is None else self._callers.rights_now(secret)

    async def rights(self, secret: str) -> Rights:
        """The rights of a token. Raises ``PermissionDenied`` if it is unknown."""
        return EVERYBODY if self._callers is None else await self._callers.rights(secret)

    def callers_for(self, route: Route, request: Request) -> Callers | None:
        """Who knows the rights of the request's token: the datacenter that it asks, if the endpoint can ask another one."""
        elsewhere = other_datacenter(request.parameters.get("dc"), self._datacenter) if "dc" in route.parameters else ""
        if not elsewhere or self._callers is None or self._datacenters is None:
            return self._callers
        try:
            return self._datacenters.reach(elsewhere).callers
        except NoPath as error:
            if not self.is_on:  # the catalog may know a path already
                return self._callers
            raise no_path() from error

    async def admit(self, route: Route, request: Request) -> Request:
        """Lets the present task act for the token of the request. Returns the request with its rights. Raises ``PermissionDenied`` if it
        lacks one that the endpoint always needs."""
        if route.method != "GET":
            CLIENT.set(request.client)
        if self.is_idle_for(request):
            return request
        secret = self.secret_of(request)
        TOKEN.set(secret)
        needed = route.rights_for(request)
        if not needed:
            return request
        callers = self.callers_for(route, request)
        rights = EVERYBODY if callers is None else await callers.rights(secret)
        for right in needed:
            if right.hides or right.either or right.on is On.ELSEWHERE or right.resource in DECIDED_LATER:
                continue
            if right.on is On.BELOW:
                rights.caller.require_all(right.resource, right.level, request.tail)
            else:
                name = {On.PATH: request.tail, On.AGENT: self._node}.get(right.on, "")
                rights.caller.require(right.resource, right.level, name)
        return request.acting(secret, rights)

    async def while_current(self, secret: str, work: Callable[[Rights], Awaitable[T]]) -> T:
        """The result of a read. If the rights of the token change before it is there, the read begins again with the new ones."""
        return await work(EVERYBODY) if self._callers is None else await self._callers.while_current(secret, work)
