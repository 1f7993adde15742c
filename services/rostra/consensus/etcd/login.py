"""Logs in to etcd with a user name and password, and renews the resulting auth token. By default, etcd's tokens expire after 5 minutes."""

import asyncio
import math
from typing import Final

from rostra.consensus.etcd.failures import Failure, FailureKind, Forbidden
from rostra.consensus.etcd.member import Member
from rostra.consensus.etcd.methods import AUTHENTICATE
from rostra.etcd import wire_pb2

LOGIN_TIMEOUT_S: Final = 2.0
"""Timeout of a login. All calls wait for the login, including those to other members."""
MAX_LOGIN_TIMEOUT_S: Final = 8.0
"""The timeout doubles after each failure, up to this value. etcd also hashes the password of an abandoned login, which delays the next
one."""


class Login:
    """The auth token, which all etcd members accept. It stays empty if no user is configured. A new ``password`` takes effect at the next
    login."""

    def __init__(self, user: str = "", password: str = "") -> None:
        self._user = user
        self.password = password
        self._running: asyncio.Task[Failure | None] | None = None
        self._limit_s = LOGIN_TIMEOUT_S
        self._logged_in_at = -math.inf
        self.token = ""

    def may_fix(self, failure: Failure, token: str) -> bool:
        """Whether logging in may fix this failure of a request that was sent with ``token``. Without a token, etcd uses the name in the
        client certificate as the user, and then reports that permission is denied."""
        if failure.kind is FailureKind.REFUSED:
            return bool(self._user) and not token and isinstance(failure.error(), Forbidden)
        return failure.kind is FailureKind.NEEDS_LOGIN

    async def renew(self, refused: str, member: Member) -> None:
        """Replaces the token that etcd refused. All calls that used that token share one login, which continues even if they are
        cancelled."""
        if not self._user:
            raise Failure("a user name is required, but none is configured", FailureKind.REFUSED)
        if self.token != refused:
            return
        if failure := await asyncio.shield(self._start_login(member)):
            raise Failure(str(failure), failure.kind)

    def renew_if_suspect(self, member: Member) -> None:
        """Logs in again in the background after a call got no response, because the token may be the cause.

        A token contains an index of etcd's own log, and etcd blocks a call until it has applied that index. After a restore from a backup
        it never does. A recent token is not suspected: etcd is then only slow.
        """
        if self.token and asyncio.get_running_loop().time() - self._logged_in_at > MAX_LOGIN_TIMEOUT_S:
            self._start_login(member)

    def _start_login(self, member: Member) -> asyncio.Task[Failure | None]:
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._log_in(member), name="etcd: login")
        return self._running

    async def _log_in(self, member: Member) -> Failure | None:
        request = wire_pb2.AuthenticateRequest(name=self._user, password=self.password)
        try:
            self.token = (await member.send(AUTHENTICATE, request, self._limit_s, "")).token
        except Failure as failure:
            self._limit_s = min(2 * self._limit_s, MAX_LOGIN_TIMEOUT_S)
            return failure
        self._limit_s, self._logged_in_at = LOGIN_TIMEOUT_S, asyncio.get_running_loop().time()
        return None
