"""Reports the tokens of this node's instances when the leader requests them (``token_replacement``).

Any member can send the gossip event with that request. It is harmless, because the report goes only to the servers, and has only digests.
"""

import asyncio
import logging
from collections.abc import Iterable
from typing import Final

from rostra.common.loop.time_slices import in_slices
from rostra.common.model.access import digest
from rostra.common.model.catalog import Check, HealthStatus, Service
from rostra.common.model.token_replacement import InstanceTokens
from rostra.common.role_clients.access import AccessClient
from rostra.common.rpc.caller import acting_for
from rostra.errors import RostraError
from rostra.local.core import LocalState
from rostra.local.credentials import CredentialRules, OwnTokens

log = logging.getLogger("rostra.local")

PAUSE_S: Final = 0.1
"""The pause after each report, so that a flood of events causes no flood of calls."""


class TokenUseReports:
    """Sends a report after each ``on_notice``. ``tokens`` are the agent's own tokens."""

    def __init__(self, state: LocalState, tokens: OwnTokens | None, acl: AccessClient) -> None:
        self._state = state
        self._credentials = CredentialRules(tokens)
        self._acl = acl
        self._requested = asyncio.Event()

    def on_notice(self) -> None:
        self._requested.set()

    async def run(self) -> None:
        """Runs until it is cancelled. Nothing is tried again here: the leader repeats its request."""
        while True:
            await self._requested.wait()
            self._requested.clear()
            instances = [self.tokens_of(service) async for service in in_slices(list(self._state.services().values()))]
            try:
                with acting_for(self._agent_secret):
                    await self._acl.report_token_uses(self._state.node.name, instances)
            except RostraError as error:
                log.warning("failed to report the tokens in use", extra={"reason": error})
            await asyncio.sleep(PAUSE_S)

    def tokens_of(self, service: Service) -> InstanceTokens:
        """Returns the tokens of an instance. The checks of the node count too, and the agent's own token, without which no failure could
        be written."""
        checks = [*self._state.checks_of(service.id), *self._state.checks_of("")]
        renewed = [self._agent_secret, *(self._needed_secret(check) for check in checks if check.status is not HealthStatus.CRITICAL)]
        registered = [self._registration_secret(service), *map(self._registration_secret, checks)]
        return InstanceTokens(service.id, _digests(registered), _digests(renewed))

    @property
    def _agent_secret(self) -> str:
        return self._credentials.for_node().secrets[0]

    def _registration_secret(self, entry: Service | Check) -> str:
        return self._credentials.for_registration(self._state.token(entry), is_defined=self._state.is_defined(entry)).secrets[0]

    def _needed_secret(self, check: Check) -> str:
        """Returns the secret without which the check would fail: that of its heartbeats, or the one that reads another node for it."""
        if check.definition.ttl_s:
            return self._state.heartbeat_token(check) or self._credentials.for_registration("", is_defined=False).secrets[0]
        is_remote_alias = check.definition.alias_node.lower() not in ("", self._state.node.name.lower())
        return self._registration_secret(check) if is_remote_alias else ""


def _digests(secrets: Iterable[str]) -> tuple[bytes, ...]:
    return tuple(digest(secret) for secret in dict.fromkeys(secrets) if secret)
