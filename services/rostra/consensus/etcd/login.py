"""User and password of etcd, and the token that it gives for them. Tokens expire: after 5 minutes, unless etcd is told otherwise."""

from __future__ import annotations

import asyncio
import math
from typing import Final

from rostra.consensus.etcd.failures import Failure, Finding, Forbidden
from rostra.consensus.etcd.member import Member
from rostra.consensus.etcd.methods import AUTHENTICATE
from rostra.etcd import wire_pb2

LOGIN_S: Final = 2.0
"""Time limit of a login. All calls wait for it, also those that would go to another member."""
LONGEST_LOGIN_S: Final = 8.0
"""The limit doubles after each failure, up to this. etcd hashes the password of an abandoned login too, which delays the next one."""


class Login:
    """One token, which all members accept. Without a user it stays empty. A new ``password`` counts from the next login."""

    def __init__(self, user: str = "", password: str = "") -> None:
        self._user = user
        self.password = password
        self._running: asyncio.Task[Failure | None] | None = None
        self._limit_s = LOGIN_S
        self._logged_in_at = -math.inf
        self.token = ""

    def may_help(self, failure: Failure, token: str) -> bool:
        """Whether a request with this token may succeed after a login. Without a token, etcd takes the name in the certificate for the
        user, and then says that permission is denied."""
        if failure.finding is Finding.REFUSED:
            return bool(self._user) and not token and isinstance(failure.error(), Forbidden)
        return failure.finding is Finding.LOGIN

    async def renew(self, refused: str, member: Member) -> None:
        """Replaces the token that etcd refused, once for all calls that had it. The login goes on if its callers give up."""
        if not self._user:
            raise Failure("it wants a user name, and the configuration has none", Finding.REFUSED)
        if self.token != refused:
            return
        if failure := await asyncio.shield(self._begin(member)):
            raise Failure(str(failure), failure.finding)

    def doubt(self, member: Member) -> None:
        """Logs in again in the background, after a call got no response. A token names an index of etcd's own log, and etcd holds a call
        until it has applied that index. After a restore it never does. A new token is not doubted: etcd is then only slow."""
        if self.token and asyncio.get_running_loop().time() - self._logged_in_at > LONGEST_LOGIN_S:
            self._begin(member)

    def _begin(self, member: Member) -> asyncio.Task[Failure | None]:
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._log_in(member), name="etcd: login")
        return self._running

    async def _log_in(self, member: Member) -> Failure | None:
        request = wire_pb2.AuthenticateRequest(name=self._user, password=self.password)
        try:
            self.token = (await member.ask(AUTHENTICATE, request, self._limit_s, "")).token
        except Failure as failure:
            self._limit_s = min(2 * self._limit_s, LONGEST_LOGIN_S)
            return failure
        self._limit_s, self._logged_in_at = LOGIN_S, asyncio.get_running_loop().time()
        return None
