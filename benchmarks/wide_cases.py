"""What a row of the wide benchmark is, and the two simplest kinds: an HTTP request and a DNS question.

``wide_data`` lists the ``$variables``. The rows themselves are in ``wide_http``, ``wide_dns``, ``wide_grpc``, ``wide_python`` and
``wide_commands``.
"""

import asyncio
import enum
import uuid
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, closing
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from string import Template
from typing import Any, ClassVar, Final

import dns.rcode
import dns.rdatatype
import fleet_data as data
from fleet_load import Connection, Http, Response, Sender, WrongResponse, senders
from http_agents import Program
from layout_nodes import Node
from wide_data import APPLICATION, UNIQUE, UUID, Access, Catalog, Values

EMPTY: Final = (b"", b"[]", b"{}", b"null", b"false")


class Group(enum.StrEnum):
    """The groups of rows that have a target."""

    AGENT = "agent health, checks and services; events; peers; datacenters; `?near`"
    DNS = "DNS: a prepared query, a new unknown name"
    CROSSING = "writes, renewals, heartbeats, transactions and first reads"


class Lacking(WrongResponse):
    """The program does not have this route, method or command."""


@dataclass
class Side:
    """One running system: Consul, or rostra in a layout."""

    name: str
    program: Program
    node: Node
    catalog: Catalog
    directory: Path
    """For the files of commands."""
    may_lack_rows: bool
    """Whether it is another version of rostra. For any other system, a missing route is an error."""
    idle_share: float = 0.0
    """The part of a core that it uses without requests."""

    @property
    def is_consul(self) -> bool:
        return self.program.name == "consul"

    def token(self, *, admin: bool) -> str:
        return self.catalog.management if admin or not self.catalog.management else APPLICATION


type Call = Callable[[Any], Awaitable[bytes]]
"""Sends one request on a connection of ``Case.connect``. Returns the response, or raises ``WrongResponse``."""


@dataclass(frozen=True)
class Case:
    """One row."""

    kind: ClassVar[str]
    _: KW_ONLY
    note: str = ""
    """Distinguishes rows with the same request."""
    expect: str | None = None
    """A text that the response must contain. By default, that of a read must not be empty."""
    before: Sequence[str] = ()
    """HTTP requests that prepare each timed request, with the management token."""
    after: Sequence[str] = ()
    """HTTP requests that undo each timed request."""
    admin: bool = False
    """Whether it needs the management token. Otherwise it has the application's."""
    is_single: bool = False
    """Whether a sample has only one request."""
    needs: Access = Access.OFF
    only_rostra: bool = False
    group: Group | None = None
    like: HttpCase | None = field(default=None, repr=False)
    """The request that Consul gets instead."""

    @property
    def request(self) -> str:
        """The request as text, with its variables."""
        raise NotImplementedError

    @property
    def name(self) -> str:
        return self.request + (f" ({self.note})" if self.note else "")

    @property
    def variables(self) -> set[str]:
        return self.like.variables if self.like else set(Template(self.request).get_identifiers())

    @property
    def is_repeatable(self) -> bool:
        """Whether the same request can be sent again, and changes nothing that other rows read."""
        return self.like.is_repeatable if self.like else not (self.before or self.after or self.variables & UNIQUE)

    def runs_with(self, access: Access) -> bool:
        return self.needs is access or (self.needs is Access.OFF and access is Access.ON)

    def connect(self, side: Side, count: int) -> AbstractAsyncContextManager[Sequence[Any]]:
        """Opens the connections of a flood."""
        return senders(side.node.listener, count)

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        """Prepares a request. With ``alone`` it opens and closes a connection of its own."""
        raise NotImplementedError

    def checked(self, response: bytes, values: Values) -> bytes:
        if self.expect is not None:
            is_right = fill(self.expect, values).encode() in response
        else:
            is_right = not self.is_repeatable or response.strip() not in EMPTY
        if not is_right:
            raise WrongResponse(f"unexpected response {response[:200]!r}")
        return response


@dataclass(frozen=True)
class HttpCase(Case):
    """``line`` has the method, the target and optionally the body."""

    kind = "http"
    line: str
    _: KW_ONLY
    status: int = 200
    headers: str = ""
    token: str = ""
    """A variable with the token to send."""
    is_read: bool = False
    """Whether it changes nothing, although its method is not GET."""
    is_endless: bool = False
    """Whether the response is an endless stream. The request then has its own connection, and closes it when ``expect`` arrives."""

    @property
    def request(self) -> str:
        return " ".join(self.line.split(" ")[:2])

    @property
    def variables(self) -> set[str]:
        return set(Template(self.line).get_identifiers())

    @property
    def is_repeatable(self) -> bool:
        return (self.is_read or self.line.startswith("GET ")) and super().is_repeatable

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        """A unique trace header keeps the gateway from recognising the request by its bytes."""
        trace = uuid.uuid4().hex
        headers = f"{self.headers}traceparent: 00-{trace}-{trace[:16]}-01\r\n" + ("Connection: close\r\n" if alone else "")
        request = http_request(self.line, values, fill(self.token, values) or side.token(admin=self.admin), headers)

        async def send(sender: Sender) -> bytes:
            connection = await Connection.open(sender.listener) if alone else sender.kept
            try:
                response = await connection.exchange(request)
            finally:
                if alone:
                    connection.transport.close()
            return self.checked(_body(response, self.status), values)

        async def open_stream(sender: Sender) -> bytes:
            reader, writer = await asyncio.open_connection(sender.listener.host, sender.listener.http)
            with closing(writer):
                writer.write(request.data)
                if b" 200 " not in (status := await reader.readline()):
                    raise WrongResponse(status.decode())
                return await reader.readuntil(fill(self.expect or "\r\n\r\n", values).encode())

        return open_stream if self.is_endless else send


@dataclass(frozen=True)
class DnsCase(Case):
    kind = "dns"
    record_type: str
    question: str
    _: KW_ONLY
    code: dns.rcode.Rcode = dns.rcode.NOERROR
    has_records: bool = True

    @property
    def request(self) -> str:
        return f"DNS {self.record_type} {self.question}"

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        name, record_type = fill(self.question, values), dns.rdatatype.from_text(self.record_type)

        async def send(sender: Sender) -> bytes:
            response = await sender.resolver.exchange(name, record_type)
            if response[3] & 15 != self.code or (self.has_records and self.code == dns.rcode.NOERROR) != any(response[6:8]):
                raise WrongResponse(f"{dns.rcode.to_text(dns.rcode.Rcode(response[3] & 15))} with {int.from_bytes(response[6:8])} records")
            return response

        return send


def conditions_of(like: HttpCase) -> dict[str, Any]:
    """Returns the fields of a row that is compared with an HTTP row, and has the same conditions."""
    return {name: getattr(like, name) for name in ("before", "after", "is_single", "admin", "needs", "only_rostra")} | {"like": like}


def fill(text: str, values: Values) -> str:
    return Template(text).substitute(values)


def http_request(line: str, values: Values, token: str, headers: str = "") -> Http:
    method, target, *body = fill(line, values).split(" ", 2)
    return data.http(method, target, "".join(body).encode("latin-1"), token=token, headers=headers)


def note_ids(response: bytes, values: Values) -> None:
    """Sets ``$id`` and ``$secret``."""
    values.update(zip(("id", "secret"), map(bytes.decode, UUID.findall(response)), strict=False))


@asynccontextmanager
async def prepared(case: Case, side: Side, items: Sequence[Values]) -> AsyncGenerator[None]:
    """Sends ``case.before`` for each item, and ``case.after`` if the block succeeds."""
    await _send_untimed(case.before, side, items)
    yield
    await _send_untimed(case.after, side, items)


async def _send_untimed(lines: Sequence[str], side: Side, items: Sequence[Values]) -> None:
    async def send(sender: Sender, values: Values) -> None:
        for line in lines:
            note_ids(_body(await sender.kept.exchange(http_request(line, values, side.token(admin=True))), 200), values)

    if lines:
        async with senders(side.node.listener, len(items)) as opened:
            await all_of(map(send, opened, items, strict=True))


async def all_of(calls: Iterable[Awaitable[None]]) -> None:
    """Waits for all calls, and then raises the first error."""
    for result in await asyncio.gather(*calls, return_exceptions=True):
        if result is not None:
            raise result


def _body(response: Response, status: int) -> bytes:
    if response.status != status:
        is_unknown = response.status in (405, 501) or (response.status == 404 and not response.body)
        raise (Lacking if is_unknown else WrongResponse)(f"{response.status} {response.body[:200]!r}")
    return response.body
