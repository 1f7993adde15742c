"""Requests to the agent, with time limits, and what is tried again.

A lost connection, and a response that says that the cluster has no leader just now, are tried again until the time of the call is over. A
write that must not be done twice (``is_repeatable=False``) is only tried again if the agent cannot have done it.
"""

from __future__ import annotations

import asyncio
import logging
import random
import ssl
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, TypeAlias
from urllib.parse import quote, urlencode

from rostra.client import forks
from rostra.client.connection import Connection, RawResponse
from rostra.client.errors import BadSetting, ClientError, Forbidden, NotFound, NotReachable, OutcomeUnknown, Refused
from rostra.client.pool import Pool
from rostra.client.settings import Settings

Query: TypeAlias = Mapping[str, str | Sequence[str]]

PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 2.0
"""Between two tries. It doubles each time."""
OVERLOADED: Final = frozenset({429, 503})
QUEUE_FULL: Final = "too many writes are waiting"
QUEUE_PAUSE_MAX_S: Final = 0.25
"""A full write queue frees places continuously, and a write that gets one needs several seconds of its timeout to wait there."""
UNANSWERED: Final = frozenset({502, 504})
"""A load balancer has passed the request on, and got no response."""
UNDONE: Final = (
    "No cluster leader", "No known Consul servers", "failed to get conn", "rpc error getting client",
    "No known servers", "no catalog answers", "no catalog has answered",
    "Missing node registration", "Missing check 'serfHealth' registration",
)  # fmt: skip
"""Texts of an agent with the status 500 if it had nobody to send the request to, or does not know its own node yet. Other such texts
are about the request itself."""
UNKNOWN: Final = ("leadership lost", "EOF", "connection reset", "i/o timeout", "may or may not have been applied")
"""If it sent the request on and got no response."""
REFUSALS: Final = {403: Forbidden, 404: NotFound}
REASON_SIZE_MAX: Final = 500
WARNINGS_MAX: Final = 100
"""Most lists of which a client warns that they may be incomplete."""

log = logging.getLogger("rostra.client")


@dataclass(slots=True)
class _Call:
    """A request, and how its tries ended."""

    method: str
    target: str
    body: bytes
    may_be_done: bool = False
    failure: str = "no connection in time"
    last_error: str = ""
    """The last error that the agent has answered. A later try may end without a response."""

    @property
    def name(self) -> str:
        return f"{self.method} {self.target.partition('?')[0]}"


class Http:
    """The way to one agent. Safe for any number of tasks of one event loop; in another loop it begins anew."""

    def __init__(self, settings: Settings) -> None:
        self.timeout = settings.timeout
        self.local_address = ""
        """The local IP address of the last connection that received status 400. A gateway replica may ask for it."""
        self._settings = settings
        self._agent = settings.agent
        self._tls = settings.tls()
        self._token = settings.read_token()
        self._pool: Pool | None = None
        self._is_closed = False
        self._warned_of: set[str] = set()

    def open(self) -> None:
        """Allows requests again after ``close``."""
        self._is_closed = False

    async def close(self) -> None:
        """Closes all connections. Requests under way fail."""
        forks.detect()
        self._is_closed = True
        if self._pool is not None and self._pool.loop is asyncio.get_running_loop():
            self._pool.close()
            await asyncio.sleep(0)  # the next turn of the loop closes the sockets
        self._pool = None

    async def ask(
        self,
        method: str,
        path: str,
        query: Query | None = None,
        body: bytes = b"",
        *,
        timeout: float | None = None,
        is_repeatable: bool = True,
        is_blocking: bool = False,
        warns: bool = True,
        accepted: Container[int] = (200,),
    ) -> RawResponse:
        """The response, if its status is among the ``accepted``; else raises what ``rostra.client.errors`` says. ``path`` is made by
        ``path_of`` or ``path_of_key``. ``timeout`` is for all tries together. A blocking query is tried once: after a lost connection, its
        index may mean nothing to the agent. ``warns``: of a list that permissions have filtered, once for each path."""
        scope = {"dc": self._settings.datacenter} if self._settings.datacenter else {}
        text = urlencode({**scope, **(query or {})}, doseq=True)
        call = _Call(method, self._agent.prefix + path + (f"?{text}" if text else ""), body)
        pause = PAUSE_MIN_S
        try:
            async with asyncio.timeout(self.timeout if timeout is None else timeout):
                while (response := await self._try(call, is_blocking)) is None:
                    if is_blocking or (call.may_be_done and not is_repeatable):
                        raise self._failed(call)
                    await asyncio.sleep(random.uniform(pause / 2, pause))
                    pause = min(2 * pause, QUEUE_PAUSE_MAX_S if QUEUE_FULL in call.failure else PAUSE_MAX_S)
        except TimeoutError:
            raise self._failed(call) from None
        if warns and response.is_filtered and call.name not in self._warned_of and len(self._warned_of) < WARNINGS_MAX:
            self._warned_of.add(call.name)
            log.warning("%s: results may be hidden: the token may not read all of them", call.name)
        if response.status in accepted:
            return response
        raise _refusal(call, response)

    async def _try(self, call: _Call, is_blocking: bool) -> RawResponse | None:
        """None if another try may end differently."""
        was_maybe_done = call.may_be_done
        try:
            async with self._connections().connection(is_blocking=is_blocking) as connection:
                call.may_be_done, call.failure = True, "no answer in time"
                token = self._token
                headers = self._settings.headers(token)
                response = await connection.exchange(call.method, call.target, headers, call.body, self._settings.answer_size_max)
                if response.status == 400:
                    self.local_address = connection.local_address
        except ssl.SSLCertVerificationError as error:
            raise NotReachable(f"{call.name}: {self._agent.url}: wrong certificate: {error.verify_message}") from error
        except (OSError, EOFError) as error:
            call.failure = _in_words(error)
            return None
        if response.status < 400:
            return response
        text = _text(response)
        is_undone = response.status in OVERLOADED or (response.status == 500 and any(part in text for part in UNDONE))
        is_unknown = response.status in UNANSWERED or (response.status == 500 and any(part in text for part in UNKNOWN))
        if is_undone or (response.status == 403 and self._has_new_token(token)):
            call.may_be_done = was_maybe_done
        elif not is_unknown:
            return response
        call.failure = call.last_error = f"{response.status} {text}"
        return None

    def _connections(self) -> Pool:
        forks.detect()
        if self._is_closed:
            raise ClientError("the client is closed")
        if self._pool is None or self._pool.loop is not asyncio.get_running_loop():
            self._pool = Pool(lambda: Connection.open(self._settings, self._tls))
        return self._pool

    def _has_new_token(self, sent: str) -> bool:
        """Whether the token's file now has another token than the one that was sent."""
        with suppress(BadSetting):  # it is being replaced
            self._token = self._settings.read_token()
        return self._token != sent

    def _failed(self, call: _Call) -> NotReachable:
        text = f"{call.name}: {self._agent.url}: {call.failure}"
        if call.last_error not in ("", call.failure):
            text += f" (before that: {call.last_error})"
        if call.may_be_done and call.method != "GET":
            return OutcomeUnknown(f"{text}; it may have been done")
        return NotReachable(text)


def path_of(*parts: str) -> str:
    """``/v1/`` and the parts, each escaped: a node or a service may be called anything, also ``..``."""
    return "/v1/" + "/".join(quote(part, safe="") if part.strip(".") else part.replace(".", "%2E") for part in parts)


def path_of_key(key: str) -> str:
    """A key is taken as it is: its slashes are those of the path."""
    return "/v1/kv/" + quote(key)


def _in_words(error: OSError | EOFError) -> str:
    """The texts of asyncio count bytes and name its own calls."""
    if isinstance(error, EOFError | ConnectionResetError | BrokenPipeError):
        return "the agent has closed the connection"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused: no agent listens there"
    return str(error) or type(error).__name__


def _refusal(call: _Call, response: RawResponse) -> Refused:
    text = _text(response) or "refused without a reason"
    if response.status in (301, 307):
        text = "the agent does not accept this name: it has empty parts or dots between its slashes"
    return REFUSALS.get(response.status, Refused)(f"{call.name}: {response.status} {text}", response.status)


def _text(response: RawResponse) -> str:
    return " ".join(response.body[:REASON_SIZE_MAX].decode(errors="replace").split())
