"""Resolves a request's token to a ``Caller``: the identity that the request acts for, with its permissions.

All servicers of the catalog authorize requests through this module, against the current state. A token's links are its references to
policies and roles; tokens with the same links share one set of permissions. A long policy is parsed in a thread, so the methods that end in
``_now``, which never wait, cannot resolve its token until that is done.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Hashable, Sequence
from pathlib import Path
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from rostra.catalog.authorization.access_reads import ResolvedToken, expand_token, linked_ids, resolve, resolve_digest
from rostra.catalog.authorization.sync_caller import sync_caller
from rostra.catalog.core.state import CatalogState
from rostra.catalog.store.access_tables import changed_key
from rostra.catalog.store.visibility import KEYS, SESSIONS, record_set, visible_set
from rostra.common.access.caller import Caller, ReportingCaller, unrestricted
from rostra.common.access.grants import Grants
from rostra.common.access.levels import Level
from rostra.common.access.modes import AccessMode
from rostra.common.access.permissions import Permissions
from rostra.common.admission.cluster_file import FirstTokens
from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN, Token, TokenGrants, digest
from rostra.common.model.token_replacement import split_sync_secret
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.common.rpc.caller import TOKEN
from rostra.common.telemetry.refusals import Refusals
from rostra.errors import UNKNOWN_TOKEN, NotReady, NotServed, UnknownToken

log = logging.getLogger("rostra.access")

RESTORING: Final = "the server is still restoring the backup of -init-from"
RECHECK_S: Final = 10.0
"""Maximum interval at which a blocking call rechecks a token that will expire. The wall clock may jump in the meantime."""
MAX_CALLERS: Final = 65_536
"""Maximum number of cached callers. The cache is also cleared whenever an ACL record changes."""


type CheckRules = Callable[[str], Sequence[str]]
"""Parses the rules of a policy, in a thread. Raises ``BadRequest`` for invalid ones. Returns a warning for each rule that has no effect."""


class AccessSettings(Struct, frozen=True, kw_only=True):
    """The ACL settings of a catalog."""

    check_rules: CheckRules
    reset_file: Path | None = None
    """A file that permits another ACL bootstrap if it contains the reset index."""
    initial_management: str = ""
    """The secret of a management token that the leader creates. Empty for no such token."""
    denies_by_default: bool = True
    """Whether a request that no rule allows is denied."""
    has_default_policy: bool = False
    """Whether the operator has not chosen ``denies_by_default``."""
    report_only: bool = False
    """Whether requests that would be denied are only logged."""
    key_list_policy: bool = False
    """Whether listing keys needs a separate permission."""
    require_https_for_jwks: bool = True
    down_policy: str = "extend-cache"
    """Only displayed; it has no effect here."""
    replica: ReplicaSettings | None = None
    """Set if this datacenter replicates policies, roles and tokens from a primary datacenter."""
    first_tokens: FirstTokens | None = None
    """None unless this is a secure cluster, in which nodes must be admitted."""


class ReplicaSettings(Struct, frozen=True):
    """The settings for ACL replication from a primary datacenter.

    ``token`` returns the secret of the replication token. Without ``copies_tokens``, only policies and roles are copied.
    """

    primary: str
    copies_tokens: bool
    token: Callable[[], str]


class AccessControl:
    """Resolves tokens, and caches their permissions.

    ``state`` returns the current state. ``catch_up`` waits until that state is as fresh as the leader's. Without ``settings``, access
    control is off and every request is allowed. ``clock_ns`` returns nanoseconds since 1970.
    """

    def __init__(
        self,
        datacenter: str,
        state: Callable[[], CatalogState],
        catch_up: Callable[[], Awaitable[None]],
        settings: AccessSettings | None = None,
        clock_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self.mode = AccessMode.of(enabled=settings is not None, report_only=settings is not None and settings.report_only)
        self.is_on = settings is not None
        """Whether requests are checked: access control is on, or all requests are being refused."""
        self.refusal = ""
        """The reason why all requests are refused, or empty if they are served."""
        self.awaits_restore = False
        """Whether the state has yet to be restored from a backup, so that no token is known. Set it only before the first request."""
        self.key_list_policy = settings is not None and settings.key_list_policy
        self._state = state
        self._catch_up = catch_up
        self._report_only = settings is not None and settings.report_only
        self._denies_by_default = settings is not None and settings.denies_by_default
        self._grants = Grants(datacenter, Level.DENY if self._denies_by_default else Level.WRITE, log.warning, changed_key)
        self.clock_ns = clock_ns
        self._callers: dict[str, tuple[Caller, int]] = {}
        """The caller and the expiration time of each token that was used since the last change."""
        self._permissions: dict[Hashable, Permissions] = {}
        """The permissions of the cached tokens, keyed by their links."""
        self._cache_version: tuple[CatalogState, int] | None = None
        self._log_refusal = Refusals()

    @property
    def is_open(self) -> bool:
        """Whether a token without permissions may do everything except manage ACLs."""
        return self._report_only or not self._denies_by_default

    def close(self, refusal: str) -> None:
        """Refuses every request that needs a permission, with this reason. An empty reason lifts the refusal."""
        self.refusal, self.is_on = refusal, bool(refusal) or self.mode.has_tokens

    async def caller(self, secret: str | None = None) -> Caller:
        """Returns the caller for this token, by default for the token of the current task.

        Raises ``PermissionDenied`` if the token is unknown or has expired. A token that is unknown here may be new, so the state first
        catches up with the leader.
        """
        secret = TOKEN.get() if secret is None else secret
        found = self.caller_now(secret)
        if found is not None:
            return found
        if self.refusal:
            raise NotServed(self.refusal)
        if self.awaits_restore:
            raise NotReady(RESTORING)
        if self._resolve(secret) is None:
            await self._catch_up()
        if (secrets := self._sync_secrets(secret)) and (found := sync_caller(await self.caller(secrets[0]), await self.caller(secrets[1]))):
            return found
        while (resolved := self._resolve(secret)) is not None:
            await self._grants.prepare(resolved.token, resolved.policies, resolved.roles, asyncio.to_thread)
            if (found := self.caller_now(secret)) is not None:
                return found
        if self._report_only and (fallback := self._caller_of(self._unknown_token_stand_in())) is not None:
            return fallback
        raise UnknownToken()

    def caller_now(self, secret: str) -> Caller | None:
        """Like ``caller``, but never waits. Returns None if the token is unknown, or if one of its policies must be parsed first."""
        if not self.is_on:
            return unrestricted()
        if self.refusal:
            return None
        state = self._state()
        version = (state, state.topics.of(ACCESS_TOPIC))
        if version != self._cache_version or len(self._callers) > MAX_CALLERS:
            self._callers.clear()
            self._permissions.clear()
            self._cache_version = version
        known = self._callers.get(secret)
        if known is not None and (not known[1] or self.clock_ns() < known[1]):
            return known[0]
        token = self._valid_token(digest(secret or ANONYMOUS_SECRET))
        if token is None or self.awaits_restore:
            agent, successor = map(self.caller_now, secrets) if (secrets := self._sync_secrets(secret)) else (None, None)
            return None if agent is None or successor is None else sync_caller(agent, successor)
        permissions = self._permissions.get(token.links)
        if permissions is None:
            resolved = expand_token(state.store.access, token)
            permissions = self._grants.permissions(resolved.token, resolved.policies, resolved.roles)
            if permissions is None:
                return None
            self._permissions[token.links] = permissions
        caller = self._caller_with(token.accessor_id, permissions)
        caller.name = token.name
        self._callers[secret] = (caller, token.expiration_time_ns)
        return caller

    def _sync_secrets(self, text: str) -> tuple[str, str] | None:
        """Returns the secrets of the agent and of the successor, if the text is a sync secret for a token that has one."""
        if (secrets := split_sync_secret(text)) is None:
            return None
        successor = self._state().store.access.tokens.successor(digest(secrets[0]))
        return None if successor is None else (secrets[1], successor.secret_id)

    async def permissions_of(self, token: Token) -> Permissions:
        """Returns the permissions that a token's links give, also if the token has expired or was deleted."""
        while (caller := self._caller_of(resolved := expand_token(self._state().store.access, token))) is None:
            await self._grants.prepare(resolved.token, resolved.policies, resolved.roles, asyncio.to_thread)
        if self._state().store.access.tokens.find(digest(token.secret_id)) is None:
            self._grants.forget_token(changed_key(token))
        return caller.permissions

    def accessor_now(self, secret: str) -> str:
        """Returns the accessor ID of the token with this secret, or an empty string if ``caller_now`` does not know it."""
        caller = self.caller_now(secret)
        return "" if caller is None else caller.accessor_id

    def has_ended(self, accessor_id: str) -> bool:
        """Whether the token with this accessor ID was deleted or has expired. False for an empty ID."""
        token = self._state().store.access.tokens.get(accessor_id)
        return bool(accessor_id) and (token is None or token.is_expired(self.clock_ns()))

    def caller_with_accessor(self, accessor_id: str) -> Caller | None:
        """Like ``caller_now``, for the author of a write. An empty ID means the anonymous token."""
        if not self.is_on or self._report_only:
            return unrestricted()
        access = self._state().store.access
        token = access.tokens.get(accessor_id.lower() or ANONYMOUS_TOKEN)
        return None if token is None else self._caller_of(expand_token(access, token))

    def recheck_in_s(self) -> float | None:
        """Returns the seconds until the current task's token must be rechecked even if no record changes. None if it never expires."""
        token = self._state().store.access.tokens.find(digest(TOKEN.get() or ANONYMOUS_SECRET)) if self.is_on else None
        if token is None or not token.expiration_time_ns:
            return None
        left_s = (token.expiration_time_ns - self.clock_ns()) / 1e9
        return min(abs(left_s) + 0.001, RECHECK_S)  # also soon after the expiry, which the last check may have just missed

    def grants_now(self, secret_digest: bytes) -> TokenGrants | None:
        """Returns the grants (policies, roles and default policy) of the token with this digest. None if it is unknown or has expired.

        Raises ``NotReady`` if one of its policies is long and has not been parsed yet. Await ``prepare`` in that case. Each ``visible_``
        field identifies what the token may read of that kind, so that tokens with the same value can share responses.
        """
        resolved = resolve_digest(self._state().store.access, secret_digest, self.clock_ns())
        if resolved is None and self._report_only:
            resolved = self._unknown_token_stand_in()
        if resolved is None:
            return None
        caller = self._caller_of(resolved)
        if caller is None:
            raise NotReady("an ACL policy has not been parsed yet")
        return TokenGrants(
            token=replace(resolved.token, secret_id=""),
            policies=resolved.policies,
            roles=resolved.roles,
            denies_by_default=self._denies_by_default,
            report_only=self._report_only,
            visible_catalog=record_set(caller),
            visible_sessions=visible_set(caller, SESSIONS),
            visible_keys=visible_set(caller, KEYS),
        )

    def token_now(self, secret_digest: bytes) -> Token | None:
        """Returns the stored token that ``grants_now`` describes for this digest."""
        return self._valid_token(secret_digest) or (self._unknown_token_stand_in().token if self._report_only else None)

    def linked_ids(self, token: Token) -> frozenset[str]:
        """Returns the keys of ``ACCESS_TOPIC`` on which a token's permissions depend, apart from the token's own key."""
        return linked_ids(self._state().store.access, token)

    async def prepare(self, secret_digest: bytes) -> None:
        """Parses the policies of the token with this digest."""
        resolved = resolve_digest(self._state().store.access, secret_digest, self.clock_ns())
        if resolved is not None and self._caller_of(resolved) is None:
            await self._grants.prepare(resolved.token, resolved.policies, resolved.roles, asyncio.to_thread)

    def forget_deleted(self, keys: Collection[str] | None) -> None:
        """Drops the cached permissions of deleted tokens and policies. ``keys`` are the changed keys of ``ACCESS_TOPIC``, or None for
        all."""
        tables = self._state().store.access
        for key in [*self._grants.tokens, *self._grants.policies] if keys is None else keys:
            if key in self._grants.tokens and tables.tokens.find(bytes.fromhex(key)) is None:
                self._grants.forget_token(key)
            elif key in self._grants.policies and tables.policies.get(key.lower()) is None:
                self._grants.forget_policy(key)

    def is_secret(self, text: str) -> bool:
        """Whether a token has this secret."""
        return self._resolve(text) is not None

    def _unknown_token_stand_in(self) -> ResolvedToken:
        """Logs the use of an unknown token in report-only mode, and returns a token without permissions to use instead.

        The anonymous token is also unknown until the leader has access control enabled.
        """
        self._log_refusal(f"{UNKNOWN_TOKEN}: a request has an unknown or expired token")
        return ResolvedToken(Token(ANONYMOUS_TOKEN), (), ())

    def _resolve(self, secret: str) -> ResolvedToken | None:
        return resolve(self._state().store.access, secret, self.clock_ns())

    def _valid_token(self, secret_digest: bytes) -> Token | None:
        token = self._state().store.access.tokens.find(secret_digest)
        return None if token is None or token.is_expired(self.clock_ns()) else token

    def _caller_of(self, resolved: ResolvedToken) -> Caller | None:
        permissions = self._grants.permissions(resolved.token, resolved.policies, resolved.roles)
        return None if permissions is None else self._caller_with(resolved.token.accessor_id, permissions)

    def _caller_with(self, accessor_id: str, permissions: Permissions) -> Caller:
        level = Level.LIST if self.key_list_policy else Level.READ
        return (
            ReportingCaller(accessor_id, permissions, self._log_refusal, level)
            if self._report_only
            else Caller(accessor_id, permissions, level)
        )
