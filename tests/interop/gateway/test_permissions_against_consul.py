"""Which right opens which endpoint: tokens with few permissions ask a real Consul 1.8.7 and a rostra agent for everything.

Compared are the status, whether the response is a refusal, and which records it shows. All names of records are words that occur in no
other part of a response.
"""

import http.client
import itertools
import json
from collections import defaultdict
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.ports import Ports
from tests.support.waiting import eventually

from ..access.agents import GOSSIP_KEY, ROOT, guarded_consul, guarded_rostra
from .acl_requests import LAST, NAMES, RECORDS, REQUESTS

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(240)]

ON_NAMES = ("agent", "event", "key", "node", "query", "service", "session")
RULES = {
    "no right": "",
    **{f"{name} {level}": f'{name} = "{level}"' for name in ("acl", "keyring", "operator") for level in ("read", "write")},
    **{f"{name} {level}": f'{name}_prefix "" {{ policy = "{level}" }}' for name in ON_NAMES for level in ("read", "write")},
    "key list": 'key_prefix "" { policy = "list" }',
    **{
        f"node {node}, service {service}": f'node_prefix "" {{ policy = "{node}" }} service_prefix "" {{ policy = "{service}" }}'
        for node, service in itertools.product(("read", "write"), repeat=2)
    },
    "key and session write": 'key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }',
    "key read, node write": 'key_prefix "" { policy = "read" } node_prefix "" { policy = "write" }',
    "one service": 'service "quince" { policy = "write" } node_prefix "" { policy = "read" }',
    "one node": 'node "willow" { policy = "write" } service_prefix "" { policy = "read" }',
    "all but one service": 'service_prefix "" { policy = "write" } service "quince" { policy = "deny" } node_prefix "" { policy = "read" }',
    "keys but some": 'key_prefix "" { policy = "write" } key_prefix "tulip/hidden" { policy = "deny" }',
    "all but acl": 'operator = "write" keyring = "write" ' + " ".join(f'{name}_prefix "" {{ policy = "write" }}' for name in ON_NAMES),
}
"""Tokens, by name, with their rules. Besides, there are the management token, one that is unknown, and requests without any."""


class Response(NamedTuple):
    status: int
    kind: str
    """``refused``, ``unknown token``, or ``error``. Empty for a success."""
    shows: tuple[str, ...]

    def __str__(self) -> str:
        return " ".join(filter(None, (str(self.status), self.kind, ", ".join(self.shows))))


DIFFERENCES = {
    ("PUT /v1/agent/service/deregister/absent", "200", "500 error"): "as without access control: the service is not there any more",
    (
        'PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1"}',
        "403 refused",
        "200",
    ): "a right is needed also if nothing changes",
    (
        'PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1",'
        '"Check":{"CheckID":"d","Name":"d","ServiceID":"medlar","Output":"$count"}}',
        "200",
        "403 refused",
    ): "the right on a node covers status and output of its checks",
    ("GET /v1/query/acanthus/execute", "403 unknown token", "200 medlar"): "an unknown token is refused everywhere",
    ("GET /v1/query/absent/execute", "403 unknown token", "404 error"): "the same",
    ("PUT /v1/event/fire/dahlia", "403 unknown token", "500 unknown token"): "it is no error of the server",
    ("PUT /v1/snapshot x", "400 error", "500 error"): "the same",
}
"""Request, rostra's response, Consul's, and why they differ."""


@dataclass
class Agent:
    """An agent and its tokens. Requests go over one connection, one after the other."""

    host: str
    ports: Ports
    tokens: dict[str, str] = field(default_factory=dict)
    _counter: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    _queries: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def __post_init__(self) -> None:
        self._connection = http.client.HTTPConnection(self.host, self.ports.http, timeout=60)

    def ask(self, line: str, secret: str = ROOT) -> tuple[int, str]:
        method, target, *body = line.split(" ", 2)
        try:
            self._connection.request(method, target, "".join(body).encode() or None, {"X-Consul-Token": secret} if secret else {})
            response = self._connection.getresponse()
        except OSError:
            self._connection.close()
            raise
        if target == "/v1/agent/monitor" and response.status == 200:
            self._connection.close()  # the log goes on for ever
            return 200, ""
        return response.status, response.read().decode(errors="replace")

    def must(self, line: str) -> Any:
        status, text = self.ask(line)
        assert status == 200, f"{line}: {status} {text}"
        return json.loads(text or "null")

    def fill(self, line: str) -> str:
        """The line with values for this agent."""
        line = line.replace("$count", str(next(self._counter) % 250)).replace("$key", GOSSIP_KEY)
        line = line.replace("$gossip", f"{self.host}:{self.ports.serf_lan}").replace("$root", ROOT)
        if "$query" in line:
            named = json.dumps({"Name": f"q{next(self._queries)}", "Service": {"Service": "quince"}})
            line = line.replace("$query", self.must(f"POST /v1/query {named}")["ID"])
        return line.replace("$session", self.must("PUT /v1/session/create {}")["ID"]) if "$session" in line else line

    def prepare(self) -> None:
        """The records and the tokens."""
        for line in RECORDS.strip().split("\n"):
            self.must(self.fill(line))
        for number, (name, rules) in enumerate(RULES.items()):
            self.must(f"PUT /v1/acl/policy {json.dumps({'Name': f'p{number}', 'Rules': rules})}")
            self.tokens[name] = self.must(f'PUT /v1/acl/token {{"Policies":[{{"Name":"p{number}"}}]}}')["SecretID"]
        self.tokens |= {"management": ROOT, "no token": "", "unknown token": "22222222-2222-2222-2222-222222222222"}
        eventually(self._is_complete, 20, "the agent has told the catalog of its services")

    def _is_complete(self) -> bool:
        checks = {check["Name"] for check in self.must("GET /v1/health/node/willow")}
        return len(checks) == 3 and bool(self.must("GET /v1/coordinate/datacenters")) and bool(self.must("GET /v1/event/list"))

    def answer(self, line: str, secret: str) -> Response:
        *before, line = line.split(" | ")
        for preparation in before:
            self.must(self.fill(preparation))
        status, text = self.ask(self.fill(line), secret)
        if "/metrics" in line:  # some have names, but not the same
            text = ""
        if status < 400:
            return Response(status, "", tuple(name for name in NAMES if name in text))
        refused = any(words in text for words in ("Permission denied", "denied by ACLs", "denied due to ACLs"))
        return Response(status, "unknown token" if "ACL not found" in text else "refused" if refused else "error", ())

    def answers(self) -> Mapping[str, Mapping[str, Response]]:
        """By request and token."""
        found = {line: {name: self.answer(line, secret) for name, secret in self.tokens.items()} for line in REQUESTS.strip().split("\n")}
        harmless = {name: secret for name, secret in self.tokens.items() if name not in ("management", "agent write", "all but acl")}
        return {**found, LAST: {name: self.answer(LAST, secret) for name, secret in harmless.items()}}


def test_each_token_gets_from_each_endpoint_what_it_gets_from_consul(tmp_path: Path) -> None:
    with guarded_consul(tmp_path) as consul, guarded_rostra(tmp_path / "rostra") as rostra, ThreadPoolExecutor() as threads:
        own, peer = Agent(*rostra), Agent(*consul)
        list(threads.map(Agent.prepare, (own, peer)))
        ours, theirs = threads.map(Agent.answers, (own, peer))
    different: defaultdict[tuple[str, str, str], list[str]] = defaultdict(list)
    for line, responses in theirs.items():
        for token, response in responses.items():
            if ours[line][token] != response:
                different[line, str(ours[line][token]), str(response)].append(token)
    text = [f"{line}\n  rostra: {own}\n  consul: {peers}\n  with: {', '.join(tokens)}" for (line, own, peers), tokens in different.items()
            if (line, own, peers) not in DIFFERENCES]  # fmt: skip
    assert not text, "\n".join(text)
    assert not DIFFERENCES.keys() - different.keys(), "these no longer differ"
