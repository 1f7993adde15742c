"""Reports the services of this node whose ACL token no longer exists, as a problem in ``rostra status``
(docs/guides/operate/troubleshooting.md).

The catalog keeps such a service, and nothing is sent while it does not change. So no refused write would show the problem until the node
has left, or the service has changed. By then the service is lost.

It also finds the tokens of heartbeats that no longer exist, so that the output of an expired check names that cause.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions
from rostra.common.model.catalog import HealthStatus
from rostra.common.model.token_replacement import sync_secret
from rostra.common.role_clients.access import AccessClient
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry import troubles
from rostra.common.telemetry.dns_names import as_text
from rostra.errors import RostraError, Unavailable, UnknownToken
from rostra.local.core import LocalState
from rostra.local.credentials import CredentialRules, OwnTokens
from rostra.views.access.callers import EVERYBODY, UNREACHABLE, Callers

TROUBLE: Final = "token_gone"
POLL_INTERVAL_S: Final = 10.0
"""The process watches the tokens that exist, so each scan queries a server only about the others."""
PAUSE_S: Final = 0.5
"""The minimum time between two scans."""
MAX_NAMES: Final = 5


class GoneTokens:
    """Reports the problem ``token_gone``. ``tokens`` are the agent's own tokens."""

    def __init__(self, state: LocalState, tokens: OwnTokens | None, callers: Callers, acl: AccessClient) -> None:
        self._state = state
        self._credentials = CredentialRules(tokens)
        self._callers = callers
        self._acl = acl
        self._changed = asyncio.Event()
        callers.listen(self._changed.set)

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._follow_heartbeats(), name="local: tokens of heartbeats")
            while True:
                await asyncio.sleep(POLL_INTERVAL_S)
                await self.scan()
                self._changed.set()  # a token that was gone before the start never changes

    async def _follow_heartbeats(self) -> None:
        """Scans whenever a token has changed, because a TTL may be shorter than the interval of the other scan."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self.scan_heartbeats()
            await asyncio.sleep(PAUSE_S)

    async def scan_heartbeats(self) -> None:
        """Updates the state's ``gone_tokens``. If no server can check a token, the last result stays."""
        state = self._state
        running = (check for check in state.checks().values() if check.definition.ttl_s and check.status is not HealthStatus.CRITICAL)
        secrets = {state.heartbeat_token(check) for check in running} - {""} if self._callers.is_on else ()
        with suppress(RostraError):
            state.gone_tokens = frozenset([secret for secret in secrets if await self._permissions(secret) is None])

    async def scan(self) -> None:
        """Reports or clears the problem. If no server can check a token, the last result stays."""
        with suppress(RostraError):
            if lost := await self._at_risk() if self._callers.is_on else ():
                more = f" and {len(lost) - MAX_NAMES:,} more" if len(lost) > MAX_NAMES else ""
                troubles.report(TROUBLE, f"Their IDs: {', '.join(map(as_text, lost[:MAX_NAMES]))}{more}.")
            else:
                troubles.clear(TROUBLE)

    async def _at_risk(self) -> Sequence[str]:
        """Returns the IDs of the services whose token is gone without a successor, and which no token of the agent may register instead."""
        state = self._state
        known: dict[str, Permissions | None] = {}

        async def permissions_of(secret: str) -> Permissions | None:
            if secret not in known:
                known[secret] = await self._permissions(secret)
            return known[secret]

        replaced: dict[str, bool] = {}
        lost = []
        for service in state.services().values():
            first, *others = self._credentials.for_registration(state.token(service), is_defined=state.is_defined(service)).secrets
            if first and await permissions_of(first) is None:
                fallbacks = [await permissions_of(secret) for secret in others]
                if not any(each is not None and each.allows(Resource.SERVICE, Level.WRITE, service.name) for each in fallbacks):
                    if first not in replaced:
                        replaced[first] = await self._is_replaced(first)
                    if not replaced[first]:
                        lost.append(service.id)
        return lost

    async def _is_replaced(self, secret: str) -> bool:
        """Whether the servers accept the token's sync secret."""
        own = self._credentials.for_node().secrets[0]
        try:
            with acting_for(own):
                await self._acl.explain([], sync_secret(secret, own))
        except UnknownToken:
            return False
        return True

    async def _permissions(self, secret: str) -> Permissions | None:
        """Returns the permissions of a token, or None if it does not exist. Raises ``RostraError`` if no server responds."""
        try:
            permissions = await self._callers.permissions(secret)
        except UnknownToken:
            return None
        if permissions is EVERYBODY:  # by down_policy
            raise Unavailable(UNREACHABLE)
        return permissions.caller.permissions
