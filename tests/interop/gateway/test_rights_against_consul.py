"""Which right opens which endpoint: tokens with few rights ask a real Consul 1.8.7 and a rostra agent for everything.

Compared are the status, whether the answer is a refusal, and which records it shows. All names of records are words that occur in no
other part of an answer.
"""

from __future__ import annotations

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

RECORDS = """
PUT /v1/agent/service/register {"Name":"quince","Port":80,"Check":{"CheckID":"thistle","TTL":"1h","Status":"passing"}}
PUT /v1/agent/check/register {"Name":"clover","TTL":"1h","Status":"passing"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"medlar","Port":1},"Checks":[{"CheckID":"yarrow","Name":"y","Status":"passing"},{"CheckID":"sorrel","Name":"s","ServiceID":"medlar","Status":"passing"}]}
PUT /v1/kv/tulip/open shown
PUT /v1/kv/tulip/hidden/one shown
PUT /v1/event/fire/dahlia
POST /v1/query {"Name":"laurel","Service":{"Service":"quince"}}
POST /v1/query {"Name":"acanthus","Service":{"Service":"medlar"},"Token":"$root"}
PUT /v1/coordinate/update {"Node":"willow","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0,"Height":0.001}}
"""  # noqa: E501
NAMES = (
    "willow",
    "sycamore",
    "quince",
    "medlar",
    "thistle",
    "clover",
    "yarrow",
    "sorrel",
    "tulip/open",
    "tulip/hidden",
    "dahlia",
    "laurel",
    "acanthus",
)

REQUESTS = """
GET /v1/catalog/datacenters
GET /v1/catalog/nodes
GET /v1/catalog/services
GET /v1/catalog/service/quince
GET /v1/catalog/service/medlar
GET /v1/catalog/node/willow
GET /v1/catalog/node/sycamore
GET /v1/catalog/node-services/willow
GET /v1/health/node/willow
GET /v1/health/state/any
GET /v1/health/checks/quince
GET /v1/health/service/quince
GET /v1/health/service/medlar?passing
PUT /v1/catalog/register {"Node":"new","Address":"10.1.0.$count"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"other","Port":$count}}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"c","Name":"c","Output":"$count"}}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"d","Name":"d","ServiceID":"medlar","Output":"$count"}}
PUT /v1/catalog/deregister {"Node":"absent"}
PUT /v1/catalog/register {"Node":"gone","Address":"10.0.0.9"} | PUT /v1/catalog/deregister {"Node":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Service":{"Service":"gone"}} | PUT /v1/catalog/deregister {"Node":"sycamore","ServiceID":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"gone","Name":"g"}} | PUT /v1/catalog/deregister {"Node":"sycamore","CheckID":"gone"}
PUT /v1/catalog/register {"Node":"sycamore","Address":"10.0.0.1","Check":{"CheckID":"left","Name":"g","ServiceID":"medlar"}} | PUT /v1/catalog/deregister {"Node":"sycamore","CheckID":"left"}
GET /v1/agent/self
GET /v1/agent/metrics
GET /v1/agent/monitor
GET /v1/agent/host
GET /v1/agent/members
GET /v1/agent/members?wan=1
GET /v1/agent/services
GET /v1/agent/checks
GET /v1/agent/service/quince
GET /v1/agent/service/absent
GET /v1/agent/health/service/id/quince
GET /v1/agent/health/service/id/absent
GET /v1/agent/health/service/name/quince
GET /v1/agent/health/service/name/absent
PUT /v1/agent/service/register {"Name":"own","Port":$count}
PUT /v1/agent/service/register {"Name":"gone"} | PUT /v1/agent/service/deregister/gone
PUT /v1/agent/service/deregister/absent
PUT /v1/agent/service/register {"Name":"own"} | PUT /v1/agent/service/maintenance/own?enable=false
PUT /v1/agent/check/register {"Name":"own","TTL":"1h"}
PUT /v1/agent/check/register {"Name":"owned","TTL":"1h","ServiceID":"quince"}
PUT /v1/agent/check/register {"Name":"gone","TTL":"1h"} | PUT /v1/agent/check/deregister/gone
PUT /v1/agent/check/register {"Name":"left","TTL":"1h","ServiceID":"quince"} | PUT /v1/agent/check/deregister/left
PUT /v1/agent/check/pass/clover
PUT /v1/agent/check/pass/thistle
PUT /v1/agent/check/update/clover {"Status":"passing"}
PUT /v1/agent/check/warn/absent
PUT /v1/agent/maintenance?enable=false
PUT /v1/agent/reload
PUT /v1/agent/join/$gossip
PUT /v1/agent/token/replication {"Token":""}
PUT /v1/agent/force-leave/absent
GET /v1/kv/tulip/open
GET /v1/kv/tulip/open?raw
GET /v1/kv/tulip/absent
GET /v1/kv/tulip/?recurse
GET /v1/kv/tulip/?keys
GET /v1/kv/?keys
PUT /v1/kv/new x
PUT /v1/kv/new?cas=1 x
PUT /v1/kv/locked?acquire=$session x
DELETE /v1/kv/new
DELETE /v1/kv/tulip/absent?recurse
PUT /v1/txn [{"KV":{"Verb":"get","Key":"tulip/open"}},{"KV":{"Verb":"get","Key":"tulip/hidden/one"}}]
PUT /v1/txn [{"KV":{"Verb":"get-tree","Key":"tulip"}}]
PUT /v1/txn [{"KV":{"Verb":"set","Key":"new","Value":"eA=="}},{"KV":{"Verb":"set","Key":"tulip/hidden/new","Value":"eA=="}}]
PUT /v1/txn [{"KV":{"Verb":"check-not-exists","Key":"absent"}}]
PUT /v1/txn [{"KV":{"Verb":"delete-tree","Key":"tulip/none"}}]
PUT /v1/txn [{"Node":{"Verb":"get","Node":{"Node":"sycamore"}}}]
PUT /v1/txn [{"Node":{"Verb":"set","Node":{"Node":"new","Address":"10.1.1.$count"}}}]
PUT /v1/txn [{"Service":{"Verb":"get","Node":"sycamore","Service":{"ID":"medlar","Service":"medlar"}}}]
PUT /v1/txn [{"Service":{"Verb":"set","Node":"sycamore","Service":{"ID":"txn","Service":"txn","Port":$count}}}]
PUT /v1/txn [{"Check":{"Verb":"get","Check":{"Node":"sycamore","CheckID":"yarrow"}}}]
PUT /v1/txn [{"Check":{"Verb":"get","Check":{"Node":"sycamore","CheckID":"sorrel","ServiceID":"medlar"}}}]
PUT /v1/txn [{"Check":{"Verb":"set","Check":{"Node":"sycamore","CheckID":"txn","Name":"t","Output":"$count"}}}]
PUT /v1/session/create {"Node":"willow"}
PUT /v1/session/renew/$session
PUT /v1/session/renew/00000000-1111-2222-3333-444444444444
PUT /v1/session/destroy/$session
PUT /v1/session/destroy/00000000-1111-2222-3333-444444444444
GET /v1/session/info/$session
GET /v1/session/node/willow
GET /v1/session/list
PUT /v1/event/fire/dahlia
GET /v1/event/list
GET /v1/query
GET /v1/query/$query
GET /v1/query/laurel/execute
GET /v1/query/acanthus/execute
GET /v1/query/absent/execute
GET /v1/query/laurel/explain
GET /v1/query/acanthus/explain
POST /v1/query {"Name":"$session","Service":{"Service":"quince"}}
PUT /v1/query/$query {"Name":"$session","Service":{"Service":"quince"}}
DELETE /v1/query/$query
DELETE /v1/query/00000000-1111-2222-3333-444444444444
GET /v1/status/leader
GET /v1/status/peers
GET /v1/operator/raft/configuration
DELETE /v1/operator/raft/peer?address=127.0.0.1:1
GET /v1/operator/autopilot/configuration
GET /v1/operator/autopilot/health
PUT /v1/operator/autopilot/configuration {"CleanupDeadServers":true}
GET /v1/operator/keyring
PUT /v1/operator/keyring {"Key":"$key"}
POST /v1/operator/keyring {"Key":"$key"}
GET /v1/snapshot
PUT /v1/snapshot x
GET /v1/coordinate/datacenters
GET /v1/coordinate/nodes
GET /v1/coordinate/node/willow
PUT /v1/coordinate/update {"Node":"sycamore","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1,"Adjustment":0,"Height":0.001}}
GET /v1/acl/tokens
GET /v1/acl/token/self
GET /v1/acl/policies
GET /v1/acl/roles
GET /v1/acl/auth-methods
GET /v1/acl/binding-rules
GET /v1/acl/replication
PUT /v1/acl/policy {"Name":"new $count"}
PUT /v1/acl/role/absent {}
DELETE /v1/acl/binding-rule/00000000-1111-2222-3333-444444444444
"""  # noqa: E501
"""Before ``|``: a request of the management token that the other one needs. ``$session`` and ``$query`` are new ones each time."""

LAST = "PUT /v1/agent/leave"
"""Only for tokens that may not."""


class Answer(NamedTuple):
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
"""Request, rostra's answer, Consul's, and why they differ."""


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
            answer = self._connection.getresponse()
        except OSError:
            self._connection.close()
            raise
        if target == "/v1/agent/monitor" and answer.status == 200:
            self._connection.close()  # the log goes on for ever
            return 200, ""
        return answer.status, answer.read().decode(errors="replace")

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

    def answer(self, line: str, secret: str) -> Answer:
        *before, line = line.split(" | ")
        for preparation in before:
            self.must(self.fill(preparation))
        status, text = self.ask(self.fill(line), secret)
        if "/metrics" in line:  # some have names, but not the same
            text = ""
        if status < 400:
            return Answer(status, "", tuple(name for name in NAMES if name in text))
        refused = any(words in text for words in ("Permission denied", "denied by ACLs", "denied due to ACLs"))
        return Answer(status, "unknown token" if "ACL not found" in text else "refused" if refused else "error", ())

    def answers(self) -> Mapping[str, Mapping[str, Answer]]:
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
    for line, answers in theirs.items():
        for token, answer in answers.items():
            if ours[line][token] != answer:
                different[line, str(ours[line][token]), str(answer)].append(token)
    text = [f"{line}\n  rostra: {own}\n  consul: {peers}\n  with: {', '.join(tokens)}" for (line, own, peers), tokens in different.items()
            if (line, own, peers) not in DIFFERENCES]  # fmt: skip
    assert not text, "\n".join(text)
    assert not DIFFERENCES.keys() - different.keys(), "these no longer differ"
