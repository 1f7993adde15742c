"""Checks ACL tokens at the internal gRPC listeners (the server port, and the ports of separate roles).

Consensus and gossip know nothing about tokens, so each check is a call to a catalog.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from rostra.agent.context import ProcessContext
from rostra.agent.upstream.any_catalog import call_catalog
from rostra.common.access.authorization_checks import AuthorizationCheck
from rostra.common.access.levels import Resource
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.listener.who_may_call import Permission
from rostra.common.model.access import Token
from rostra.common.model.consistency import Consistency
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.access_replication import AccessReplicationClient
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.catalog_stream import CatalogStreamClient, WatchStream
from rostra.common.role_clients.messages import Pace
from rostra.common.rpc.caller import acting_for
from rostra.errors import NoServers, PermissionDenied, RostraError, Unsupported

log = logging.getLogger("rostra.agent")

POLL_INTERVAL_S: Final = 1.0
HEARTBEAT_INTERVAL_MS: Final = 10_000
"""The heartbeat interval of the stream to the catalog. No heartbeats are needed, but with a longer interval gRPC would send pings."""
ACL_MARKER_FILE: Final = "catalog-has-acl"
"""A file that records that the catalog has ACLs, so that the ports are also protected between startup and the catalog's first response."""
CATALOG_WITHOUT_ACLS: Final = "Permission denied: ACLs are enabled in this process, but disabled in the catalog"


class ListenerAuthorizer:
    """Checks the caller's token with calls to a catalog. Implements ``TokenAuthorizer``.

    ACLs are enforced if this process or its catalog has them, so that a consensus process without the ``acl`` block does not leave the
    cluster unprotected. Such a process watches its catalog's ACL mode between ``start`` and ``stop``. ``is_catalog_closed`` returns whether
    the catalog in this process refuses all requests; ACLs then count as on.
    """

    def __init__(self, process: ProcessContext, is_catalog_closed: Callable[[], bool] = bool, *, is_known_on: bool = False) -> None:
        self._is_catalog_closed = is_catalog_closed
        self._process = process
        self._acl = process.settings.acl
        self._watch: asyncio.Task[None] | None = None
        wiring = process.wiring
        self._is_on = is_known_on or self._acl.enabled
        self.may_change = not self._is_on and wiring.is_here("consensus") and not wiring.is_here("catalog") and wiring.reaches("catalog")
        """Whether ``is_on`` depends on a catalog in another process, and so can change at run time."""
        self._marker = process.path / ACL_MARKER_FILE if process.path is not None else None
        if self.may_change and self._marker is not None:
            self._is_on = self._marker.exists()
        self._has_marker = self._is_on

    @property
    def is_on(self) -> bool:
        return self._is_on or self._is_catalog_closed()

    async def start(self) -> None:
        if self.may_change:
            await self._poll()
            self._watch = asyncio.create_task(self._watch_catalog(), name="access control of the catalog")

    async def stop(self) -> None:
        if self._watch is not None:
            self._watch.cancel()

    async def require(self, permission: Permission) -> None:
        """Raises ``PermissionDenied`` unless the caller's token has the permission. Implements ``TokenAuthorizer.require``."""
        if (self._acl.enabled and self._acl.report_only) or (self.may_change and not self.is_on):
            return
        name = self._process.identity.name if permission.resource is Resource.AGENT else ""
        check = AuthorizationCheck(permission.resource, permission.level, name, is_prefix=permission.resource is Resource.NODE)
        try:
            accessor_id, decisions = await call_catalog(self._process, lambda channel: AccessClient(channel).explain([check]))
        except Unsupported:
            if self.is_on:
                raise PermissionDenied(CATALOG_WITHOUT_ACLS) from None
            return
        except NoServers:
            if self.is_on:
                raise
            return  # a node without access control must be able to join its first server
        if not any(decision.allowed for decision in decisions):
            lacking = f"{permission.resource}:{permission.level.word}"
            raise PermissionDenied(f"Permission denied: token with AccessorID '{accessor_id}' lacks permission '{lacking}'")

    async def resolve(self, secret: str) -> Token:
        """Returns the token with this secret, even without a leader. Raises ``RostraError``."""
        with acting_for(secret):  # so that the catalog's own port does not queue the call
            found = await call_catalog(
                self._process, lambda channel: AccessClient(channel).own_token(secret, ReadOptions(Consistency.STALE))
            )
        token: Token = found.value
        return token

    async def _watch_catalog(self) -> None:
        """Follows the catalog's ACL mode over a Watch stream, which closes when that mode can change. Polls while there is no stream."""
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            with contextlib.suppress(RostraError, TimeoutError):
                async with asyncio.timeout(POLL_INTERVAL_S) as opening, self._catalog().watch() as stream:
                    opening.reschedule(None)
                    await self._follow(stream)
            await self._poll()

    async def _follow(self, stream: WatchStream) -> None:
        """Holds the stream open. Returns if the marker was not written, so that a poll tries again."""
        # Sets the longest heartbeat interval that this stream accepts.
        await stream.send(Pace(HEARTBEAT_INTERVAL_MS))
        await self._switch(is_on=stream.access.has_tokens)
        while self._marker is None or self._has_marker == self._is_on:
            await stream.receive()

    def _catalog(self) -> CatalogStreamClient:
        return CatalogStreamClient(self._process.wiring.channel("catalog"), self._process.identity, "consensus")

    async def _poll(self) -> None:
        """Detects the catalog's ACL mode by calling a method that exists only with ACLs. If it does not respond, the last result stands."""
        try:
            await AccessReplicationClient(self._process.wiring.channel("catalog")).status(POLL_INTERVAL_S)
        except Unsupported:
            with contextlib.suppress(RostraError):  # a catalog without the acl block refuses requests if other servers have it
                async with self._catalog().write() as stream:
                    await self._switch(is_on=bool(stream.refusal))
        except RostraError:
            pass
        else:
            await self._switch(is_on=True)

    async def _switch(self, *, is_on: bool) -> None:
        has_changed = is_on != self.is_on
        if has_changed:
            self._is_on = is_on
        if self._marker is not None and self._has_marker != self._is_on:
            with contextlib.suppress(OSError):  # the next poll tries again
                await on_disk(partial(replace_file, self._marker, b"") if self._is_on else partial(self._marker.unlink, missing_ok=True))
                self._has_marker = self._is_on
        if has_changed and is_on:
            log.warning("ACLs are enabled in the catalog, but this process has no acl block")
