"""The hub that reads from a linked cluster.

A *link* gives this cluster read-only access to another, independent cluster: the *provider*. This cluster decides whether a token may use
the link. The link's policies at the provider decide what the token sees. The *down policy* says which permissions apply while no server
responds; ``KEEP`` uses the last known ones.
"""

import asyncio
import logging
from collections.abc import Sequence
from functools import partial
from typing import Any

from rostra.common.access.link_use import require_link_use
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.access import TokenGrants
from rostra.common.model.changes import Command
from rostra.common.model.consistency import Consistency
from rostra.common.model.identity import Identity
from rostra.common.model.topics import Topic
from rostra.common.role_clients.catalog_stream import WatchStream
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.hello import version_note
from rostra.errors import NoPath, PermissionDenied, UnknownToken
from rostra.views.access.callers import EVERYBODY, Callers, DownPolicy, TokenPermissions, Tokens, TokenUnchecked
from rostra.views.failover.upstreams import Upstreams
from rostra.views.hub import Hub
from rostra.views.reader import Reading

log = logging.getLogger("rostra.views")


class LinkHub(Hub):
    """A read-only hub that can be closed. ``own_hub`` is the hub of this datacenter, whose ACL down policy also applies to the link."""

    callers: LinkCallers

    def __init__(self, own_hub: Hub, upstreams: Upstreams, identity: Identity, *, datacenter: str, **options: Any) -> None:
        self._own_hub = own_hub
        self._name = datacenter
        self._closed = asyncio.Event()
        super().__init__(upstreams, identity, datacenter=datacenter, down_policy=DownPolicy.KEEP, **options)
        self.stream.on_open = self._follow_provider
        self.writer = _ReadOnly(datacenter)

    @property
    def is_closed(self) -> bool:
        return self._closed.is_set()

    def close(self, reason: str) -> None:
        """Revokes all permissions and fails all reads. ``reason`` completes the sentence "link NAME ..."."""
        self._closed.set()
        self.callers.close(reason)

    async def run(self) -> None:
        """Runs until it is closed. An unexpected error only closes it: another cluster must not be able to stop this process."""
        try:
            await run_until_first_ends(link_views=super().run(), link_closed=self._wait_until_closed())
        except Exception as error:
            log.warning(
                "dropping the cached data of a link after a malformed response", extra={"link": self._name, "error": repr(error)[:200]}
            )
            self.close("sent a malformed response")
        self._drop_views()

    async def read(self, topics: Sequence[Topic], consistency: Consistency, *, timeout_s: float | None = None) -> Reading:
        """Reads with the token of the current task, even if the same read would need no token locally: a link has no public topics."""
        # A topic's visible set names what its reader may see. ``scope_topics`` adds the token's.
        if not all(topic.visible_set for topic in topics):
            topics = (await self.callers.permissions(TOKEN.get())).scope_topics(topics)
        return await super().read(topics, consistency, timeout_s=timeout_s)

    def _make_callers(self, datacenter: str, down_policy: DownPolicy | None) -> Callers:
        return LinkCallers(self.stream.tokens, datacenter, self._own_hub)

    def _follow_provider(self, stream: WatchStream) -> None:
        self.callers.set_datacenter(stream.server.datacenter)
        self.callers.set_enabled(is_on=True)

    async def _wait_until_closed(self) -> None:
        await self._closed.wait()


class _ReadOnly:
    """The ``Writer`` of a link."""

    def __init__(self, name: str) -> None:
        self._name = name

    async def write(self, command: Command, *, request_id: bytes = b"", timeout_s: float | None = None) -> int:
        raise PermissionDenied(f"Permission denied: {self._name} is a link, which is read-only")

    async def caught_up(self, index: int, *, timeout_s: float) -> bool:
        return False  # no write of this cluster is in the provider's log


class LinkCallers(Callers):
    """The permissions of tokens on a link. They last only as long as the token's permissions in ``home``, the hub of this datacenter. So
    they are revoked even while the provider is unreachable."""

    def __init__(self, tokens: Tokens, name: str, home: Hub) -> None:
        super().__init__(tokens, name, DownPolicy.KEEP)
        self._name = name
        self._home = home
        self._close_reason = ""
        self._pending_lookups: set[asyncio.Timeout] = set()
        """Lets ``close`` interrupt the requests that wait for the provider."""

    def close(self, reason: str) -> None:
        self._close_reason = reason
        self.forget_all()
        while self._pending_lookups:
            self._pending_lookups.pop().reschedule(0)

    async def _catalog_permissions(self, secret: str) -> TokenPermissions:
        self._require_link_permission(await self._home.callers.permissions(secret))
        try:
            return await self._look_up(secret)
        except (TokenUnchecked, TimeoutError) as error:
            raise NoPath.of_link(self._name, self._close_reason or f"is down{version_note(error)}") from None
        except UnknownToken:
            # The server may have seen a change of the token before this process did.
            await asyncio.shield(self._home.barrier(Consistency.DEFAULT))
            self._require_link_permission(await self._home.callers.permissions(secret))
            raise NoPath.of_link(self._name, "has not accepted the token yet") from None

    async def _look_up(self, secret: str) -> TokenPermissions:
        async with asyncio.timeout(None) as interruption:
            self._pending_lookups.add(interruption)
            try:
                return await super()._catalog_permissions(secret)
            finally:
                self._pending_lookups.discard(interruption)

    async def _cache_permissions(self, secret: str, grants: TokenGrants) -> None:
        local_permissions = self._home.callers.cached_permissions(secret)
        if local_permissions is None:
            self._require_link_permission(await self._home.callers.permissions(secret))
            return  # the provider's grants (the token's policies and roles) may have changed meanwhile, so the caller looks them up again
        self._require_link_permission(local_permissions)
        await super()._cache_permissions(secret, grants)
        if (permissions := self._known.get(secret)) is not None:
            stop_listening = local_permissions.listen(partial(self._forget, secret))
            permissions.listen(stop_listening)

    def _require_link_permission(self, local_permissions: TokenPermissions) -> None:
        if self._close_reason:
            raise NoPath.of_link(self._name, self._close_reason)
        if local_permissions is EVERYBODY:  # the down policy "allow" does not open another cluster's data
            raise TokenUnchecked
        require_link_use(local_permissions.caller)
