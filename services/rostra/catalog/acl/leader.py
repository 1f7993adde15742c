"""The leader's ACL duties: creating the built-in records and the initial tokens, removing expired tokens, and ACL bootstrap.

The initial tokens include the configured management token. A second bootstrap needs a reset file
(https://developer.hashicorp.com/consul/docs/security/acl/acl-federated-datacenters#reset-the-acl-system).
"""

import asyncio
import logging
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from rostra.catalog.acl import read_only
from rostra.catalog.acl.expired_tokens import RemovalDate
from rostra.catalog.acl.first_token import check_first_token, is_bootstrapped, next_first_token, require_reset_file
from rostra.catalog.authorization.access_control import AccessSettings
from rostra.catalog.serving.parts import CatalogParts
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.access import MANAGEMENT_POLICY, READ_ONLY_POLICY, AccessKind, BeginAccess, RemoveAccess, SetAccess, Token, digest
from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import ACCESS_TOPIC
from rostra.errors import RostraError

log = logging.getLogger("rostra.catalog")

RETRY_DELAY_S: Final = 1.0
"""Pause after a write failed, and shortest time between two removals of expired tokens."""
MAX_SLEEP_S: Final = 3600.0
EXPIRY_POLL_INTERVAL_S: Final = 60.0
"""The longest sleep until the next token expires, because the clock may be set meanwhile."""
CONFIGURED_DESCRIPTION: Final = "Master Token"
MAX_REMOVALS: Final = 256
"""The most expired tokens that are removed in one step."""


class AccessLeader:
    """Performs these duties while this server is the leader."""

    def __init__(self, parts: CatalogParts, settings: AccessSettings, clock_ns: Callable[[], int] = time.time_ns) -> None:
        self._driver = parts.driver
        self._reads = parts.reads
        self._writes = parts.writes
        self._leadership = parts.leadership
        self._settings = settings
        self._clock_ns = clock_ns
        self._last_problem = ""
        self._removal_date = RemovalDate()
        """Limits removals to a date that a second source confirms, because the wall clock may be wrong."""

    @property
    def awaits_invitations(self) -> bool:
        """Whether the invitations in ``cluster.json``, the file with which a secure cluster's servers first start, may not have been stored
        yet."""
        first = self._settings.first_tokens
        return first is not None and bool(first.server_invitation) and not is_bootstrapped(self._driver.state.store)

    async def bootstrap(self, token: Token, request_id: bytes) -> None:
        """Creates the first management token, or another one if the reset file permits it, and then removes that file.

        The caller must ensure that the state is fresh, because this method refuses a request on the basis of the local state, without
        proposing it.
        """
        reset_index = await on_disk(self._read_reset_file)
        if request_id not in self._driver.state.results:
            if self._settings.first_tokens is not None:
                require_reset_file(self._driver.state.store, reset_index)
            check_first_token(self._driver.state.store, token, reset_index)
        await self._writes.write(BeginAccess(token, reset_index=reset_index), request_id=request_id)
        if not reset_index or self._settings.reset_file is None:
            return
        try:
            await on_disk(self._settings.reset_file.unlink, missing_ok=True)
        except OSError as error:  # its index is outdated now, so it permits nothing
            log.warning("failed to remove the ACL reset file", extra={"reason": str(error)})
        old = [
            each.accessor_id
            for each in self._driver.state.store.access.tokens
            if _is_management_token(each) and each.accessor_id != token.accessor_id
        ]
        log.warning("ACL bootstrap was reset: the old management tokens are still valid", extra={"accessors": old})

    async def run(self) -> None:
        """Runs until cancelled."""
        wake = asyncio.Event()
        unsubscribe = self._leadership.listen(wake.set)
        changes = asyncio.ensure_future(self._watch(wake))
        try:
            while True:
                wake.clear()
                await self._store_read_only_policy()
                sleep_s = await self._step() if self._leadership.current.is_leader else MAX_SLEEP_S
                if self._lacks_read_only_policy:
                    sleep_s = RETRY_DELAY_S
                try:
                    async with asyncio.timeout(sleep_s):
                        await wake.wait()
                except TimeoutError:
                    pass
        finally:
            changes.cancel()
            unsubscribe()

    async def _step(self) -> float:
        """Creates missing records and removes expired tokens. Returns the seconds until the next step."""
        term = self._leadership.current.term
        try:
            await self._reads.wait_until_fresh(Consistency.DEFAULT)
            while (command := self._next_setup_command()) is not None:
                await self._writes.write(command, only_in_term=term)
            tokens = self._driver.state.store.access.tokens
            date_ns = self._removal_date.at(self._clock_ns(), self._driver.state.time_ns, asyncio.get_running_loop().time())
            await self._remove(tokens.expired(date_ns, MAX_REMOVALS), term)
        except RostraError as error:
            if str(error) != self._last_problem:
                self._last_problem = str(error)
                log.warning("failed to write ACL records", extra={"reason": str(error)})
            return RETRY_DELAY_S
        self._last_problem = ""
        if not tokens.next_expiration_ns:
            return MAX_SLEEP_S
        return min(max((tokens.next_expiration_ns - date_ns) / 1e9, RETRY_DELAY_S), EXPIRY_POLL_INTERVAL_S)

    @property
    def _lacks_read_only_policy(self) -> bool:
        """Whether this server should store the policy. A follower does so too once ACLs are set up, because a leader of 0.12 does not."""
        policies = self._driver.state.store.access.policies
        return READ_ONLY_POLICY not in policies and (self._leadership.current.is_leader or MANAGEMENT_POLICY in policies)

    async def _store_read_only_policy(self) -> None:
        """Stores the policy if it is missing. In a new cluster this write also creates the other built-in records, so that all exist before
        the first token does."""
        with suppress(RostraError):  # for example, another server was faster
            if self._lacks_read_only_policy:
                await self._reads.wait_until_fresh(Consistency.DEFAULT)
            if self._lacks_read_only_policy:
                await self._writes.write(SetAccess(read_only.POLICY, create=True))

    async def _remove(self, accessor_ids: Sequence[str], term: int) -> None:
        """Removes the tokens one by one. ``ExpireTokens`` is not used, because it decides by the log's time, which may be ahead."""
        writes = (self._writes.write(RemoveAccess(AccessKind.TOKEN, each), only_in_term=term) for each in accessor_ids)
        for outcome in await asyncio.gather(*writes, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    def _next_setup_command(self) -> BeginAccess | SetAccess | None:
        """Returns the next command that creates a missing built-in record or initial token, or None."""
        store, secret, first = self._driver.state.store, self._settings.initial_management, self._settings.first_tokens
        access = store.access
        if first is not None and (command := next_first_token(store, first, str(uuid.uuid4()), self._clock_ns())) is not None:
            return command
        if secret and access.tokens.find(digest(secret)) is None:
            return BeginAccess(Token(str(uuid.uuid4()), secret, CONFIGURED_DESCRIPTION), configured=True)
        return None if MANAGEMENT_POLICY in access.policies else BeginAccess()

    async def _watch(self, wake: asyncio.Event) -> None:
        while True:
            wake.set()
            await self._driver.publications.changed((ACCESS_TOPIC,))

    def _read_reset_file(self) -> int:
        """Returns the reset index in the file, or 0 if there is no file or it has no number."""
        if self._settings.reset_file is None:
            return 0
        try:
            text = self._settings.reset_file.read_text(errors="replace").strip()
        except FileNotFoundError:
            return 0
        except OSError as error:
            log.warning("failed to read the ACL reset file", extra={"reason": str(error)})
            return 0
        if not text.isascii() or not text.isdigit():
            log.warning("the ACL reset file does not contain a number", extra={"path": str(self._settings.reset_file)})
            return 0
        return int(text[:20])


def may_be_configured(token: Token) -> bool:
    """Whether the token could be the ``initial_management`` of some server."""
    return token.description == CONFIGURED_DESCRIPTION or _is_management_token(token)


def _is_management_token(token: Token) -> bool:
    return any(link.id == MANAGEMENT_POLICY for link in token.policies)
