"""Performs logins for AclService: verifies credentials with an auth method, and applies its binding rules. The result is a token template
with *links*: the policies, roles and identities that the rules grant."""

import logging
from collections.abc import AsyncGenerator, Callable, Hashable, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from typing import Final

from msgspec.structs import replace

from rostra.catalog import metrics
from rostra.catalog.acl.logins.bindings import Binder
from rostra.catalog.acl.logins.oidc import OidcVerifier
from rostra.catalog.acl.logins.verifiers import Verifiers
from rostra.catalog.driver.driver import CatalogDriver
from rostra.common.filters.logins import Identity
from rostra.common.listener.failed_logins import FailureLimit
from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import AuthMethod, OidcCallback, Token
from rostra.errors import BadRequest, PermissionDenied, Unavailable, UnknownToken

log = logging.getLogger("rostra.catalog")

FAILURE_BURST: Final = 100
FAILURES_PER_S: Final = 20.0
"""The rate limit for failed logins from one address, after a burst of ``FAILURE_BURST``. An agent also limits each of its clients."""
OIDC_TTL_NS: Final = 8 * 3600 * 10**9
"""How long a person's token is valid without ``MaxTokenTTL``: a working day. People rarely log out."""


class Logins:
    """Verifies credentials, and determines what their owner is granted. ``clock`` returns Unix time.

    With ``requires_https``, keys are not fetched over plain HTTP from other machines.
    """

    def __init__(self, driver: CatalogDriver, datacenter: str, clock: Callable[[], float], *, requires_https: bool = False) -> None:
        self._driver = driver
        self._datacenter = datacenter
        self._verifiers = Verifiers(clock, requires_https=requires_https)
        self._failures = FailureLimit(FAILURE_BURST, FAILURES_PER_S)

    async def check(self, method: AuthMethod) -> Sequence[str]:
        """Validates an auth method before it is written, including against the systems that it names. Returns warnings."""
        warnings = await self._verifiers.of(method).prepare()
        if method.max_token_ttl_ns or method.type == "oidc":
            return warnings
        return [
            *warnings,
            f"auth method {method.name} has no MaxTokenTTL: its tokens remain until each client logs out, so they can accumulate",
        ]

    async def verify(self, name: str, credentials: str, source: str) -> tuple[AuthMethod, Token]:
        """Verifies the credentials, and returns the auth method and a token template with the granted links and the name.

        ``source`` is the client's address for rate limiting, or empty for no limit. Every failed verification raises ``PermissionDenied``.
        """
        credentials = "".join(credentials.split())  # as read from a file: a JWT has no white space of its own
        async with self._attempt(name, credentials, source) as method:
            return method, await self._bind(method, await self._verifiers.of(method).verify(credentials))

    async def start_login(self, name: str, redirect_uri: str, client_nonce: str, meta: Mapping[str, str]) -> str:
        """Returns the URL at which a person logs in with the provider of an ``oidc`` method."""
        method = self._method(name)
        url = await self._oidc(method).start_login(method.name, redirect_uri, client_nonce, meta)
        metrics.OIDC_STARTED.labels(method.name).inc()
        return url

    async def finish_login(self, name: str, callback: OidcCallback, source: str) -> tuple[AuthMethod, Token, Mapping[str, str]]:
        """Like ``verify``, but for the provider's callback. Also returns the ``meta`` with which the login was started."""
        async with self._attempt(name, callback, source) as method:
            try:
                person = await self._oidc(method).finish_login(method.name, callback)
            except (PermissionDenied, Unavailable) as error:
                log.warning("login failed", extra={"method": method.name, "error": str(error)})
                raise
            try:
                links = await self._bind(method, person.identity)
            except PermissionDenied as error:
                log_fields = {
                    "method": method.name,
                    "person": person.name,
                    "account": person.account,
                    "claims": " ".join(person.claim_names),
                }
                log.warning("login refused by the binding rules", extra={**log_fields, "error": str(error)})
                raise
        method = replace(method, max_token_ttl_ns=method.max_token_ttl_ns or OIDC_TTL_NS)
        return method, replace(links, name=links.name or person.name, account=person.account), person.meta

    @asynccontextmanager
    async def _attempt(self, name: str, credentials: Hashable, source: str) -> AsyncGenerator[AuthMethod]:
        """Wraps a verification: rate-limits failures, and counts the outcome."""
        async with self._failures.attempt(source, (name, credentials)) if source else nullcontext():
            method, outcome = self._method(name), "failed"
            try:
                yield method
                outcome = "accepted"
            except PermissionDenied:
                outcome = "refused"
                raise
            finally:
                metrics.LOGINS.labels(method.name, outcome).inc()

    def _method(self, name: str) -> AuthMethod:
        method = self._driver.state.store.access.auth_methods.get(name.lower())
        if method is None:
            raise UnknownToken()
        return method

    def _oidc(self, method: AuthMethod) -> OidcVerifier:
        """Returns the method's OIDC verifier. Another type is reported as unknown, so that anonymous callers cannot learn method names."""
        if method.type != "oidc" or not isinstance(verifier := self._verifiers.of(method), OidcVerifier):
            raise UnknownToken()
        return verifier

    async def _bind(self, method: AuthMethod, identity: Identity) -> Token:
        """Returns a token template with what the method's binding rules grant to the identity."""
        access = self._driver.state.store.access
        binder = Binder(access, identity, self._datacenter, self._is_registered)
        rules = [rule for rule in access.binding_rules if rule.auth_method.lower() == method.name.lower()]
        async for rule in in_slices(rules):
            try:
                binder.add(rule)
            except BadRequest as error:  # another version accepted it; rules only add permissions, so the others still count
                log.warning("binding rule ignored: its selector is invalid", extra={"rule": rule.id, "error": str(error)})
        if self._method(method.name).config != method.config:
            raise Unavailable("the auth method changed during the login: try again")
        return replace(binder.links(), name=binder.token_name(method))

    def _is_registered(self, kind: str, name: str) -> bool:
        store = self._driver.state.store
        if kind == "service":
            return store.summary(name) is not None
        node = store.node(name.lower())
        return node is not None and node.name == name
