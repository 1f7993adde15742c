"""Sends the client's HTTP requests to the agent, with timeouts and retries.

A request is retried until its timeout if the connection is lost, or if the response says that the cluster currently has no leader. A write
that must not be applied twice (``is_repeatable=False``) is retried only if the agent cannot have applied it.
"""

import asyncio
import logging
import random
import ssl
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, urlencode

from rostra.client import forks
from rostra.client.connection import Connection, RawResponse
from rostra.client.errors import BadSetting, ClientError, Forbidden, NotFound, NotReachable, OutcomeUnknown, Refused
from rostra.client.pool import Pool
from rostra.client.settings import Settings

type Query = Mapping[str, str | Sequence[str]]

PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 2.0
"""The bounds of the pause between two attempts. The pause doubles each time."""
OVERLOADED: Final = frozenset({429, 503})
QUEUE_FULL: Final = "too many writes are waiting"
QUEUE_PAUSE_MAX_S: Final = 0.25
"""The longest pause if the server's write queue is full. The queue frees slots continuously, and a write that gets one needs several
seconds of its timeout to wait there."""
NO_UPSTREAM_RESPONSE: Final = frozenset({502, 504})
"""The statuses of a load balancer that forwarded the request and got no response."""
NOT_APPLIED_ERRORS: Final = (
    "No cluster leader", "No known Consul servers", "failed to get conn", "rpc error getting client",
    "No known servers", "no catalog answers", "no catalog has answered",
    "Missing node registration", "Missing check 'serfHealth' registration",
)  # fmt: skip
"""Error texts (status 500) which mean that the request was not applied: the agent had no server to send it to, or its own node is not
registered yet. Texts that are neither here nor in ``OUTCOME_UNKNOWN_ERRORS`` are about the request itself."""
OUTCOME_UNKNOWN_ERRORS: Final = ("leadership lost", "EOF", "connection reset", "i/o timeout", "may or may not have been applied")
"""Error texts (status 500) which mean that the agent forwarded the request and got no response."""
REFUSALS: Final = {403: Forbidden, 404: NotFound}
REASON_SIZE_MAX: Final = 500
WARNINGS_MAX: Final = 100
"""The maximum number of paths for which a client warns that ACLs may have filtered the results."""

log = logging.getLogger("rostra.client")


@dataclass(slots=True)
class _Call:
    """A request, and the outcome of its attempts so far."""

    method: str
    target: str
    body: bytes
    may_be_applied: bool = False
    """Whether any attempt so far may have taken effect."""
    failure: str = "timed out while connecting"
    last_error: str = ""
    """The last error that the agent returned. It is kept because a later attempt may get no response at all."""

    @property
    def name(self) -> str:
        return f"{self.method} {self.target.partition('?')[0]}"


class Http:
    """The HTTP client for one agent. Any number of tasks of one event loop may share it; in another loop it opens a new connection pool."""

    def __init__(self, settings: Settings) -> None:
        self.timeout = settings.timeout
        self.local_address = ""
        """The local IP address of the last connection that received status 400. ``Agent.register`` uses it if a gateway replica (a gateway
        without an agent, and so without a node address) demands the service's address."""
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
        """Closes all connections. Requests in progress fail."""
        forks.detect()
        self._is_closed = True
        if self._pool is not None and self._pool.loop is asyncio.get_running_loop():
            self._pool.close()
            await asyncio.sleep(0)  # the next turn of the loop closes the sockets
        self._pool = None

    async def request(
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
        """Sends a request, and returns the response if its status is in ``accepted``. Otherwise raises an error from
        ``rostra.client.errors``.

        ``path`` comes from ``path_of`` or ``path_of_key``. ``timeout`` covers all attempts. A blocking query is not retried, because after
        a lost connection its index may mean nothing to the agent. With ``warns``, a result that ACLs have filtered is logged, once per
        path.
        """
        scope = {"dc": self._settings.datacenter} if self._settings.datacenter else {}
        text = urlencode({**scope, **(query or {})}, doseq=True)
        call = _Call(method, self._agent.prefix + path + (f"?{text}" if text else ""), body)
        pause = PAUSE_MIN_S
        try:
            async with asyncio.timeout(self.timeout if timeout is None else timeout):
                while (response := await self._try(call, is_blocking)) is None:
                    if is_blocking or (call.may_be_applied and not is_repeatable):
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
        """Makes one attempt. Returns the response, or None if a retry might have a different outcome."""
        was_maybe_applied = call.may_be_applied
        try:
            async with self._connections().connection(is_blocking=is_blocking) as connection:
                call.may_be_applied, call.failure = True, "no answer in time"
                token = self._token
                headers = self._settings.headers(token)
                response = await connection.exchange(call.method, call.target, headers, call.body, self._settings.answer_size_max)
                if response.status == 400:
                    self.local_address = connection.local_address
        except ssl.SSLCertVerificationError as error:
            raise NotReachable(f"{call.name}: {self._agent.url}: wrong certificate: {error.verify_message}") from error
        except (OSError, EOFError) as error:
            call.failure = _describe_error(error)
            return None
        if response.status < 400:
            return response
        text = _text(response)
        is_not_applied = response.status in OVERLOADED or (response.status == 500 and any(part in text for part in NOT_APPLIED_ERRORS))
        is_unknown = response.status in NO_UPSTREAM_RESPONSE or (
            response.status == 500 and any(part in text for part in OUTCOME_UNKNOWN_ERRORS)
        )
        if is_not_applied or (response.status == 403 and self._has_new_token(token)):
            call.may_be_applied = was_maybe_applied
        elif not is_unknown:
            return response
        call.failure = call.last_error = f"{response.status} {text}"
        return None

    def _connections(self) -> Pool:
        # In a newly forked child, this first discards the connections of the parent.
        forks.detect()
        if self._is_closed:
            raise ClientError("the client is closed")
        if self._pool is None or self._pool.loop is not asyncio.get_running_loop():
            self._pool = Pool(lambda: Connection.open(self._settings, self._tls))
        return self._pool

    def _has_new_token(self, sent: str) -> bool:
        """Reads the token file again, and returns whether its token differs from the one that was sent."""
        with suppress(BadSetting):  # the file is being replaced
            self._token = self._settings.read_token()
        return self._token != sent

    def _failed(self, call: _Call) -> NotReachable:
        text = f"{call.name}: {self._agent.url}: {call.failure}"
        if call.last_error not in ("", call.failure):
            text += f" (previous error: {call.last_error})"
        if call.may_be_applied and call.method != "GET":
            return OutcomeUnknown(f"{text}; it may have been done")
        return NotReachable(text)


def path_of(*parts: str) -> str:
    """Returns ``/v1/`` followed by the parts. Each part is escaped, because a node or a service may have any name, even ``..``."""
    return "/v1/" + "/".join(quote(part, safe="") if part.strip(".") else part.replace(".", "%2E") for part in parts)


def path_of_key(key: str) -> str:
    """Returns the URL path of a key. The key's slashes are not escaped."""
    return "/v1/kv/" + quote(key)


def _describe_error(error: OSError | EOFError) -> str:
    """Returns a readable description of a connection error. asyncio's own messages mention byte counts and internal calls."""
    if isinstance(error, EOFError | ConnectionResetError | BrokenPipeError):
        return "the agent has closed the connection"
    if isinstance(error, ConnectionRefusedError):
        return "connection refused: no agent is listening at this address"
    return str(error) or type(error).__name__


def _refusal(call: _Call, response: RawResponse) -> Refused:
    text = _text(response) or "empty error response"
    if response.status in (301, 307):
        text = "the agent rejects this name: it contains an empty, . or .. path segment"
    return REFUSALS.get(response.status, Refused)(f"{call.name}: {response.status} {text}", response.status)


def _text(response: RawResponse) -> str:
    return " ".join(response.body[:REASON_SIZE_MAX].decode(errors="replace").split())
