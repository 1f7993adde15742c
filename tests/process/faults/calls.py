"""Single requests to an agent. None raises an error for a bad answer, and those that the checks need are recorded in the history."""

import asyncio
import base64
import itertools
import json
import math
from collections import defaultdict
from collections.abc import AsyncGenerator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any, Final

import dns.asyncquery
import dns.exception
import dns.message
import dns.rcode
import dns.rdatatype

from rostra.client.connection import Connection

from ..harness.http import Json
from .access import PRIMARY, SERVICE, acting_as
from .agent import HTTP_PORT, Agent
from .checks import VALID
from .history import Call, History, Kind
from .truth import instance_at, verdicts_in
from .values import label_of

LIMIT_S: Final = 12.0
RESPONSE_BYTES_MAX: Final = 1 << 30
DNS_LIMIT_S: Final = 3.0
AFTER_FAILURE_S: Final = 0.3
KEYS: Final = "large/"
"""A register whose name begins so is a key; any other is the metadata of a node."""


@dataclass(frozen=True, slots=True)
class Response:
    """``problem`` is empty for status 200. ``status`` is 0 if there was no response."""

    status: int
    problem: str
    body: Json = None
    index: int = 0


class Calls:
    """Uses the connections of ``rostra.client``, because httpx would need as much CPU time as the agents."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._idle: dict[Agent, list[Connection]] = defaultdict(list)

    def close(self) -> None:
        for connection in itertools.chain(*self._idle.values()):
            connection.close()

    async def ask(
        self,
        agent: Agent,
        method: str,
        path: str,
        token: str = "load",
        body: Json = b"",
        within_s: float = LIMIT_S,
        *,
        is_local: bool = False,
    ) -> Response:
        """``token`` is the name of one. A ``body`` that is not bytes is sent as JSON. An agent of the second datacenter is asked about the
        primary one, unless ``is_local``."""
        if agent.is_far and not is_local:
            path += f"{'&' if '?' in path else '?'}dc={PRIMARY}"
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        try:
            async with asyncio.timeout(within_s), self._connection(agent) as connection:
                response = await connection.exchange(method, path, {"Host": agent.name, **acting_as(token)}, content, RESPONSE_BYTES_MAX)
        except (OSError, EOFError) as error:
            return Response(0, type(error).__name__)
        if response.status != 200:
            return Response(response.status, f"{response.status} {response.body.decode().strip()}")
        return Response(200, "", response.json() if response.body else None, response.index)

    @asynccontextmanager
    async def _connection(self, agent: Agent) -> AsyncGenerator[Connection]:
        idle = self._idle[agent]
        while idle and not idle[-1].is_reusable:
            idle.pop().close()
        connection = idle.pop() if idle else Connection(*await asyncio.open_connection(agent.host.client_address, HTTP_PORT))
        try:
            yield connection
        except BaseException:
            connection.close()
            raise
        idle.append(connection)

    async def change(self, kind: Kind, agent: Agent, subject: str, value: str, path: str, method: str = "PUT", **more: Any) -> bool:
        """Gives ``subject`` this value. Returns whether that was acknowledged."""
        call = Call(kind, agent.name, subject, self._history.now_s(), math.inf, False, value)
        self._history.under_way.append(call)
        problem = "given up"
        try:
            response = await self.ask(agent, method, path, **more)
            problem = "" if method == "DELETE" and response.status == 404 else response.problem
        finally:
            self._history.under_way.remove(call)
            self._history.calls.append(replace(call, ended_s=self._history.now_s(), is_certain=not problem, problem=problem))
        if problem:
            await asyncio.sleep(AFTER_FAILURE_S)
        return not problem

    async def read(self, kind: Kind, agent: Agent, register: str, query: str = "", **more: Any) -> tuple[Call, int]:
        """Returns the call as it is recorded, and the index for a watch."""
        began, is_key = self._history.now_s(), register.startswith(KEYS)
        response = await self.ask(agent, "GET", f"/v1/{'kv' if is_key else 'catalog/node'}/{register}{query}", **more)
        value, position = "", 0
        if response.body and is_key:
            value, position = label_of(base64.b64decode(response.body[0]["Value"] or "")), response.body[0]["ModifyIndex"]
        elif response.body:
            value, position = response.body["Node"]["Meta"]["value"], response.body["Node"]["ModifyIndex"]
        problem = "" if is_key and response.status == 404 else response.problem
        return self.note(kind, agent, register, began, value, position, problem), response.index

    async def use(self, agent: Agent, token: str, path: str, **more: Any) -> None:
        """Records whether the token is accepted."""
        began = self._history.now_s()
        response = await self.ask(agent, "GET", path, token, **more)
        self.note(
            Kind.USE, agent, token, began, "" if response.problem else VALID, problem="" if response.status == 403 else response.problem
        )

    async def status(self, agent: Agent) -> str:
        """What ``rostra status`` says: ``WELL``, or what is not well, or why there is no response."""
        began = self._history.now_s()
        response = await self.ask(agent, "GET", "/v1/console/status", "operator", is_local=True)
        said = "" if response.problem else verdicts_in(response.body)
        self.note(Kind.STATUS, agent, agent.node, began, said, problem=response.problem)
        return said or response.problem

    async def leader_at(self, agent: Agent, servers: Sequence[Agent]) -> Agent | None:
        """The server that the agent takes for the leader."""
        began = self._history.now_s()
        address = (await self.ask(agent, "GET", "/v1/status/leader")).body or ""
        leader = next((each for each in servers if address.startswith(f"{each.server_address}:")), None)
        self.note(Kind.LEADER, agent, "", began, leader.name if leader else "")
        return leader

    async def look_up(self, agent: Agent, qtype: str) -> tuple[str, str]:
        """The service in DNS, sorted: addresses for A, ``NODE:PORT@ADDRESS`` for SRV. Returns them and the problem."""
        question = dns.message.make_query(f"{SERVICE}.service.{PRIMARY + '.' if agent.is_far else ''}consul.", qtype, flags=0, use_edns=0)
        try:
            response = await dns.asyncquery.udp(question, agent.location_of("dns").host.client_address, port=8600, timeout=DNS_LIMIT_S)
        except (dns.exception.DNSException, OSError) as error:
            return "", type(error).__name__
        records = [record for rrset in response.answer for record in rrset]
        hosts = {rrset.name: rrset[0].to_text() for rrset in response.additional if rrset.rdtype == dns.rdatatype.A}
        found = [
            instance_at(record.target[0].decode(), record.port, hosts.get(record.target, "")) if qtype == "SRV" else record.to_text()
            for record in records
        ]
        return " ".join(sorted(found)), "" if response.rcode() == dns.rcode.NOERROR else response.rcode().name

    def note(self, kind: Kind, agent: Agent, subject: str, began_s: float, value: str, position: int = 0, problem: str = "") -> Call:
        """Records a call that ends now."""
        call = Call(kind, agent.name, subject, began_s, self._history.now_s(), not problem, value, position, problem)
        self._history.calls.append(call)
        return call
