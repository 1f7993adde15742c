"""Resolves the ACL token of a request to its permissions, and caches them for all roles of this process.

The catalog decides. This process watches what the catalog reports about each token in use (``token_watch``), so a change arrives within
milliseconds. The one exception is the recovery token, which only the agent itself knows. A token's *grants* are its policies and roles, as
the catalog reports them. A ``Caller`` checks requests against the resulting permissions.

Data is read from *topics*, the watchable parts of the catalog. A *visible set* is a name for what a token may read. It is part of each
topic that the token reads, so tokens with the same visible set share the same copies and responses.
"""

import asyncio
import enum
import time
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from functools import partial
from operator import attrgetter
from typing import Final, Protocol

from msgspec.structs import replace

from rostra.common.access.caller import Caller, JointCaller, ReportingCaller, unrestricted
from rostra.common.access.grants import Grants
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule
from rostra.common.model.access import ANONYMOUS_TOKEN, TokenGrants, digest
from rostra.common.model.topics import Topic, TopicKind
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hello import version_note
from rostra.errors import NotServed, PermissionDenied, Timeout, Unavailable, UnknownToken
from rostra.views.subscriptions.subscription import EVERYTHING

MAX_TOKENS: Final = 1024
"""Maximum number of tokens that are remembered while access control is off, unless reads are waiting with them. The oldest is forgotten
first."""
LOOKUP_TIMEOUT_S: Final = 1.0
"""How long a token lookup waits once this process has had no server for longer than the RPC hold timeout. Then ``down_policy`` decides."""
UNREACHABLE: Final = "no server answers, so the token cannot be checked"


class TokenUnchecked(NotServed):
    """No server could report the token's permissions, so the request was not processed. The token may still be valid.

    This is not a ``PermissionDenied``, because clients give up after that error, but retry after this one.
    """

    def __init__(self, note: str = "") -> None:
        super().__init__(UNREACHABLE + note)


class DownPolicy(enum.Enum):
    """What happens while no server responds: deny everything, allow everything, or keep using the last known permissions."""

    DENY = "deny"
    ALLOW = "allow"
    KEEP = "extend-cache"


class TokenPermissions:
    """What one token may do and see in this process. When the permissions change, this object is invalidated: ``is_current`` becomes False
    permanently, and the listeners are called."""

    __slots__ = ("_listeners", "caller", "is_current", "may_write_keys", "permits_anything", "scope", "visible")

    def __init__(self, caller: Caller, visible: Mapping[TopicKind, str]) -> None:
        """``visible`` maps each kind of topic to the token's visible set. For a missing kind, the token sees what the anonymous token sees.
        Permissions with the same ``scope`` see the same data."""
        self.caller = caller
        self.is_current = True
        self.may_write_keys = caller.allows_any(Resource.KEY, Level.WRITE)
        self.permits_anything = any(caller.allows_any(resource, Level.READ) for resource in Resource)
        self.scope = tuple(visible.values())
        self.visible = visible
        self._listeners: set[Callable[[], None]] = set()

    def scope_topics(self, topics: Sequence[Topic]) -> tuple[Topic, ...]:
        """Returns the topics with this token's visible sets, so that reading them yields only what the token may see."""
        if not self.visible:
            return tuple(topics)
        return tuple(Topic(topic.kind, topic.name, self.visible.get(topic.kind, "")) for topic in topics)

    def listen(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Calls ``listener`` once, when the permissions change. Returns a function that removes it."""
        self._listeners.add(listener)
        return lambda: self._listeners.discard(listener)

    @property
    def has_listeners(self) -> bool:
        return bool(self._listeners)

    def invalidate(self) -> None:
        """Marks these permissions as outdated, and calls the listeners."""
        self.is_current = False
        listeners, self._listeners = self._listeners, set()
        for listener in listeners:
            listener()


EVERYBODY: Final = TokenPermissions(unrestricted(), {})
"""The permissions of requests without a token while access control is off."""


class UncheckedPermissions(TokenPermissions):
    """The permissions of a token while this process believes that access control is off. The catalog may still enforce it, so the token
    shares no response with another token."""

    __slots__ = ()

    def __init__(self, secret: str) -> None:
        super().__init__(unrestricted(), {})
        self.scope = ("unchecked", digest(secret).hex())


class RecoveryPermissions(TokenPermissions):
    """The permissions of the recovery token alone: to operate the agent of ``node``, and to see all nodes that this agent knows. They allow
    no read from the catalog.

    ``lookup_failed_at_ns`` is when a lookup of the secret last got no response. It is 0 if the catalog does not know the secret.
    """

    __slots__ = ("lookup_failed_at_ns", "node")

    def __init__(self, node: str) -> None:
        rules = [Rule(Resource.AGENT, node, False, Level.WRITE), Rule(Resource.NODE, "", True, Level.READ)]
        permissions = Permissions([Policy("recovery token", rules)], datacenter="", default=Level.DENY)
        super().__init__(Caller("recovery token", permissions), {TopicKind.NODES: "recovery token"})
        self.node = node
        self.lookup_failed_at_ns = 0

    def scope_topics(self, topics: Sequence[Topic]) -> tuple[Topic, ...]:
        raise TokenUnchecked if self.lookup_failed_at_ns else UnknownToken()

    def combined_with(self, caller: Caller, visible: Mapping[TopicKind, str]) -> TokenPermissions:
        """Returns these permissions combined with those of a catalog token that has the same secret. Only the catalog token's visible sets
        apply."""
        permissions = TokenPermissions(JointCaller(caller, self.caller), visible)
        permissions.scope += self.scope
        return permissions


class Tokens(Protocol):
    """The part of ``TokenWatch`` that this module uses. ``upstream`` is the address of the server, and is empty while there is none.
    ``touch`` marks a token as recently used."""

    on_change: Callable[[str], None]
    on_removal: Callable[[str], None]
    touch: Callable[[str], None]

    @property
    def upstream(self) -> str: ...

    async def look_up(self, secret: str, *, is_fresh: bool, timeout_s: float, waits_for_server: bool) -> TokenGrants | None: ...

    def release(self, secret: str) -> None: ...

    def forget(self) -> None: ...


class Callers:
    """The permissions of all tokens that are used in this process.

    Without ``down_policy``, access control is off until ``set_enabled`` turns it on: this process allows everything, and only the catalog
    checks tokens. ``report`` receives the log lines of report mode, in which missing permissions are logged instead of enforced.
    """

    def __init__(
        self,
        tokens: Tokens,
        datacenter: str,
        down_policy: DownPolicy | None = None,
        report: Callable[[str], None] = lambda line: None,
        clock_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self.is_on = down_policy is not None
        """Whether access control is on."""
        self.refusal = ""
        """The error with which all catalog tokens are rejected, because no catalog accepts this process. Normally empty."""
        self.denies_by_default: bool | None = None
        """The default policy of the server that last reported a token's permissions, or None if none has."""
        self.changes = 0
        """Increases whenever permissions are cached or invalidated."""
        self._listeners: list[Callable[[], None]] = []
        self._tokens = tokens
        tokens.on_change = self._forget
        tokens.on_removal = self._forget_grants
        self._down_policy = down_policy
        self._report = report
        self._clock_ns = clock_ns
        self._datacenter = datacenter
        self._grants = self._new_grants()
        """Parses grants into permissions, and caches the results. There is one parser for each default policy, deny and allow."""
        self._known: dict[str, TokenPermissions] = {}
        """The cached permissions, by secret."""
        self._expiries: dict[str, asyncio.TimerHandle] = {}
        self._groups: dict[tuple[str, ...], dict[str, None]] = {}
        """The secrets of the cached tokens, grouped by their visible sets."""
        self._groups_by_visible_set: dict[tuple[TopicKind, str], dict[tuple[str, ...], dict[str, None]]] = {}
        """For each kind of topic and visible set, the entries of ``_groups`` that have it."""
        self._recovery: dict[str, RecoveryPermissions] = {}
        """The permissions of the recovery token, if there is one."""

    def listen(self, listener: Callable[[], None]) -> None:
        """Calls ``listener`` whenever the permissions of any token are invalidated, or are returned without being cached."""
        self._listeners.append(listener)

    def _notify(self) -> None:
        for listener in self._listeners:
            listener()

    def set_datacenter(self, datacenter: str) -> None:
        """Sets the datacenter for which policies are evaluated, and invalidates all permissions if that is a change."""
        if datacenter != self._datacenter:
            self._datacenter = datacenter
            self._grants = self._new_grants()
            self.forget_all()

    def _new_grants(self) -> Mapping[Level, Grants]:
        return {level: Grants(self._datacenter, level, self._report, attrgetter("secret_id")) for level in (Level.DENY, Level.WRITE)}

    def set_enabled(self, *, is_on: bool, refusal: str = "") -> None:
        """Turns access control on or off, and invalidates all permissions if that is a change. With ``refusal``, no token can be looked
        up."""
        self.refusal = refusal
        if is_on != self.is_on:
            self.is_on = is_on
            self.forget_all()

    def set_recovery(self, secret: str, node: str) -> None:
        """Makes ``secret`` the recovery token for the agent of ``node``; empty: there is none. It works without a server. If another token
        has the same secret, the secret has the permissions of both."""
        former, self._recovery = self._recovery, {secret: RecoveryPermissions(node)} if secret else {}
        for each in (*former, *self._recovery):
            self._forget(each)
        for permissions in former.values():
            permissions.invalidate()

    def token_of(self, topic: Topic, refused: Container[str] = ()) -> str:
        """Returns the secret of the newest token that may see the topic and is not in ``refused``, or an empty string if there is none."""
        for secrets in reversed(self._groups_by_visible_set.get((topic.kind, topic.visible_set), {}).values()):
            for secret in reversed(secrets):
                if secret not in refused:
                    return secret
        return ""

    def cached_permissions(self, secret: str) -> TokenPermissions | None:
        """Returns the cached permissions of a token. Returns None if there are none; the caller must then await ``permissions``."""
        if not self.is_on:
            return self._unchecked(secret) if secret else EVERYBODY
        known = self._known.get(secret)
        if known is not None:
            self._tokens.touch(secret)
        return known

    def _unchecked(self, secret: str) -> TokenPermissions:
        if secret not in self._known:
            for _ in range(2):  # evicts up to two for each one added, so that an oversized table shrinks again
                if len(self._known) >= MAX_TOKENS:
                    self._forget_oldest()
            self._known[secret] = UncheckedPermissions(secret)
        return self._known[secret]

    def _forget_oldest(self) -> None:
        """Forgets the oldest token. If a read is waiting with it, moves it to the end instead: that read would restart and evict the next
        token, endlessly."""
        secret = next(iter(self._known))
        if self._known[secret].has_listeners:
            self._known[secret] = self._known.pop(secret)
        else:
            self._forget(secret)

    def on_server_lost(self) -> None:
        """Invalidates all permissions if the down policy is ``DENY``."""
        if self.is_on and self._down_policy is DownPolicy.DENY:
            self.forget_all()

    def forget_all(self) -> None:
        """Invalidates the permissions of all tokens of the catalog. They are looked up again when the token is used again."""
        removed = [self._remove(secret) for secret in tuple(self._known)]
        self._tokens.forget()
        self._notify()
        for permissions in removed:  # last, so that no listener finds any of them
            permissions.invalidate()

    async def permissions(self, secret: str) -> TokenPermissions:
        """Returns the permissions of a token. Raises ``PermissionDenied`` if it is unknown or has expired, and ``Unavailable`` if no server
        responds."""
        if cached := self.cached_permissions(secret):
            return cached
        found = await (self._recovery_permissions(secret) if secret in self._recovery else self._catalog_permissions(secret))
        if found is not self._known.get(secret):  # such as those of the down policy: nothing would report their end
            self._notify()
        return found

    async def refresh(self, secret: str) -> None:
        """Waits until the cached permissions of a token reflect every acknowledged revocation. Call it before a change that only this
        process authorizes. Without a confirmation, the policy ``DENY`` raises ``TokenUnchecked``, and the others return after
        ``LOOKUP_TIMEOUT_S``."""
        is_strict = self._down_policy is DownPolicy.DENY
        if not self.is_on or secret in self._recovery or not (is_strict or self._tokens.upstream):
            return
        await self.permissions(secret)
        try:
            await self._tokens.look_up(secret, is_fresh=True, timeout_s=LOOKUP_TIMEOUT_S, waits_for_server=is_strict)
        except Unavailable, Timeout:
            if is_strict:
                raise TokenUnchecked from None

    async def _recovery_permissions(self, secret: str) -> TokenPermissions:
        """Returns the permissions of the recovery token, after a lookup in the catalog, which may know the same secret.

        If a lookup gets no response, further requests skip it until this process has a server and ``LOOKUP_TIMEOUT_S`` has passed.
        """
        recovery = self._recovery[secret]
        if recovery.lookup_failed_at_ns and (
            not self._tokens.upstream or abs(self._clock_ns() - recovery.lookup_failed_at_ns) < LOOKUP_TIMEOUT_S * 1e9
        ):
            return recovery
        try:
            if (permissions := await self._catalog_permissions(secret)) is not EVERYBODY:
                return permissions
            has_response = False
        except (PermissionDenied, Unavailable, Timeout) as error:
            has_response = isinstance(error, UnknownToken)
        recovery.lookup_failed_at_ns = 0 if has_response else self._clock_ns()
        return recovery if recovery.is_current else await self.permissions(secret)

    async def _catalog_permissions(self, secret: str) -> TokenPermissions:
        """Returns the permissions of a token, and looks them up in the catalog unless they are cached."""
        while (found := self.cached_permissions(secret)) is None:
            try:
                is_fresh = self._down_policy is DownPolicy.DENY
                grants = await self._tokens.look_up(
                    secret, is_fresh=is_fresh, timeout_s=LOOKUP_TIMEOUT_S, waits_for_server=secret not in self._recovery
                )
            except (Unavailable, Timeout) as error:
                if not self.is_on:
                    continue
                if self.refusal:
                    raise NotServed(self.refusal) from None
                if self._tokens.upstream:
                    raise
                if self._down_policy is DownPolicy.ALLOW:
                    return EVERYBODY
                raise TokenUnchecked(version_note(error)) from None
            if not self.is_on:  # the catalog has reported meanwhile that access control is off
                continue
            if grants is None or 0 < grants.token.expiration_time_ns <= self._clock_ns():
                self._forget(secret)
                self._tokens.release(secret)
                raise UnknownToken()
            await self._cache_permissions(secret, grants)
        return found

    async def while_current[T](self, secret: str, work: Callable[[TokenPermissions], Awaitable[T]]) -> T:
        """Runs the read ``work`` with the permissions of a token, and returns its result. If the permissions change before it completes,
        restarts it with the new ones."""
        while True:
            permissions = await self.permissions(secret)
            if permissions is EVERYBODY:
                return await work(permissions)
            limit = asyncio.timeout(None)  # used to cancel the work, which therefore needs no task of its own
            try:
                async with limit:
                    stop_listening = permissions.listen(partial(limit.reschedule, 0))
                    try:
                        result = await work(permissions)
                    finally:
                        stop_listening()
                        # A cancelled task keeps this frame, and both names lead back to the task. After a long wait, the garbage collector
                        # would find that cycle only hours later (``rostra.common.telemetry.garbage``).
                        del limit, stop_listening
            except Exception:
                if permissions.is_current:
                    raise
            else:
                if permissions.is_current:
                    return result

    async def _cache_permissions(self, secret: str, grants: TokenGrants) -> None:
        """Caches the permissions of a token, until they change or it expires."""
        self.denies_by_default = grants.denies_by_default
        parser = self._grants[Level.DENY if grants.denies_by_default else Level.WRITE]
        token = replace(grants.token, secret_id=secret)
        permissions = parser.permissions(token, grants.policies, grants.roles)
        # The policies have not been parsed yet.
        if permissions is None:
            await parser.prepare(token, grants.policies, grants.roles, asyncio.to_thread)
            return  # the grants may have changed meanwhile, so the caller looks them up again
        accessor_id = grants.token.accessor_id
        caller = ReportingCaller(accessor_id, permissions, self._report) if grants.report_only else Caller(accessor_id, permissions)
        visible = {} if accessor_id == ANONYMOUS_TOKEN else _visible_sets(grants)
        token_permissions = TokenPermissions(caller, visible)
        if (recovery := self._recovery.get(secret)) is not None:
            token_permissions = recovery.combined_with(caller, visible)
            self.set_recovery(secret, recovery.node)  # invalidates the recovery-only permissions of this secret
        self._forget(secret)
        self._known[secret] = token_permissions
        self.changes += 1
        if grants.token.expiration_time_ns:
            left_s = (grants.token.expiration_time_ns - self._clock_ns()) / 1e9
            self._expiries[secret] = asyncio.get_running_loop().call_later(left_s, self._forget, secret)
        if names := tuple(visible.values()):
            if names not in self._groups:
                self._groups[names] = {}
                for kind_and_set in visible.items():
                    self._groups_by_visible_set.setdefault(kind_and_set, {})[names] = self._groups[names]
            self._groups[names][secret] = None

    def _forget(self, secret: str) -> None:
        """Invalidates the permissions of a token. They are looked up again when the token is used again."""
        if secret in self._known:
            self._remove(secret).invalidate()

    def _forget_grants(self, secret: str) -> None:
        for grants in self._grants.values():
            grants.forget_token(secret)

    def _remove(self, secret: str) -> TokenPermissions:
        self._notify()
        permissions = self._known.pop(secret)
        self.changes += 1
        if (timer := self._expiries.pop(secret, None)) is not None:
            timer.cancel()
        if names := tuple(permissions.visible.values()):
            del self._groups[names][secret]
            if not self._groups[names]:
                del self._groups[names]
                for kind_and_set in permissions.visible.items():
                    del self._groups_by_visible_set[kind_and_set][names]
                    if not self._groups_by_visible_set[kind_and_set]:
                        del self._groups_by_visible_set[kind_and_set]
        return permissions


async def current_caller(callers: Callers | None) -> Caller | None:
    """Returns the caller of the current task, or None if access control is off. Raises ``PermissionDenied`` if the token is unknown."""
    if callers is None or not callers.is_on:
        return None
    return (await callers.permissions(TOKEN.get())).caller


def _visible_sets(grants: TokenGrants) -> Mapping[TopicKind, str]:
    """Returns the token's visible set for each kind of topic."""
    catalog, sessions, keys = (name or EVERYTHING for name in (grants.visible_catalog, grants.visible_sessions, grants.visible_keys))
    return dict.fromkeys(_CATALOG, catalog) | dict.fromkeys(_SESSIONS, sessions) | dict.fromkeys(_KEYS, keys)


_SESSIONS: Final = (TopicKind.SESSIONS, TopicKind.SESSION, TopicKind.NODE_SESSIONS)
_KEYS: Final = (TopicKind.KEY, TopicKind.KEYS, TopicKind.KEY_NAMES)
_CATALOG: Final = (TopicKind.NODES, TopicKind.SERVICES, TopicKind.SERVICE, TopicKind.NODE, TopicKind.CHECKS, TopicKind.ADDRESS)
