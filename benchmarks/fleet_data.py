"""What the fleet has stored, the same for both programs, and the requests that store it."""

import base64
import itertools
import json
import random
import socket
import uuid
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Any, Final

from fleet_load import Http

NODES: Final = 1000
SERVICES = 3000
SERVICE_SETS: Final = 5
"""So many times ``SERVICES`` are stored. Only cold rows ask for those after the first set."""
KEYS = 100_000
TOKENS = 5000
TEAMS: Final = 100
"""Each has a policy, and a thousand keys in a hundred directories."""
QUERIES = 200
TTL_CHECKS: Final = 50
LARGE: Final = {"wide": 300, "changing": 500, "wide-health": NODES, "wide-catalog": NODES, "wide-checks": NODES}
"""Further services, and their numbers of instances."""
VALUE_BYTES: Final = {48: 700, 300: 250, 2000: 48, 20_000: 2}
"""Sizes of values, and how many of a thousand keys have each."""
MANAGEMENT: Final = "0f1ee700-0000-4000-8000-000000000000"
IN_TRANSACTION: Final = 50

_SIZES: Final = [size for size, count in VALUE_BYTES.items() for _ in range(count)]
random.Random(1).shuffle(_SIZES)


def shrink() -> None:
    """Reduces the data to about a tenth, for a trial of the benchmark itself."""
    global SERVICES, KEYS, TOKENS, QUERIES
    SERVICES, KEYS, TOKENS, QUERIES = 300, 10_000, 200, 20


def http(method: str, target: str, body: Any = b"", *expected: bytes, token: str = MANAGEMENT, headers: str = "") -> Http:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    length = "" if method == "GET" else f"Content-Length: {len(data)}\r\n"
    secret = f"X-Consul-Token: {token}\r\n" if token else ""
    return Http(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{secret}{headers}{length}\r\n".encode() + data, expected)


@cache
def token(number: int) -> str:
    """The secret. Its team is ``number % TEAMS``."""
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"token {number}"))


def key(number: int) -> str:
    """Its team is ``number % TEAMS``. The name has 24 bytes, so that it begins the base64 of the value too."""
    return f"team-{number % TEAMS:02}/app-{number // TEAMS % 100:02}/key-{number:05}"


def value(number: int, version: int = 0) -> bytes:
    """It begins with the name of its key."""
    return (key(number).encode() + b" %d " % version).ljust(_SIZES[(number // TEAMS + number % TEAMS * 7) % len(_SIZES)], b"x")


def service(number: int) -> str:
    return f"service-{number}"


def size_of(number: int) -> int:
    """The number of instances of a service: 20 for the first ten, and one to three for most."""
    return 20 if number < 10 else 8 if number < 100 else 1 + number % 3


def nodes_of(number: int) -> list[int]:
    return [(number * 37 + each * 41) % NODES for each in range(size_of(number))]


def address(node: int) -> str:
    return f"10.1.{node // 250}.{node % 250 + 1}"


@cache
def addresses_of(number: int) -> frozenset[bytes]:
    return frozenset(socket.inet_aton(address(node)) for node in nodes_of(number))


def instance(name: str, node: int, status: str = "passing") -> list[dict[str, Any]]:
    """The operations of a transaction that store an instance and its check."""
    stored = {"ID": name, "Service": name, "Port": 8000, "Tags": ["v1", f"zone-{node % 3}"], "Meta": {"number": str(node)}}
    return [{"Service": {"Verb": "set", "Node": f"node-{node}", "Service": stored}}, check(name, node, status)]


def check(name: str, node: int, status: str) -> dict[str, Any]:
    stored = {"Node": f"node-{node}", "CheckID": f"service:{name}", "Name": "alive", "Status": status, "ServiceID": name}
    return {"Check": {"Verb": "set", "Check": stored}}


def set_key(number: int, version: int = 0) -> dict[str, Any]:
    return {"KV": {"Verb": "set", "Key": key(number), "Value": base64.b64encode(value(number, version)).decode()}}


ACCESS_STAGES: Final = ("policies", "tokens")


def stages() -> Iterator[tuple[str, Iterator[Http]]]:
    """The requests of a stage may be sent in any order."""
    nodes = ({"Node": f"node-{node}", "Address": address(node), "Meta": {"rack": f"r{node % 40}"}} for node in range(NODES))
    yield "nodes", transactions({"Node": {"Verb": "set", "Node": node}} for node in nodes)
    assigned = [(service(number), node) for number in range(SERVICE_SETS * SERVICES) for node in nodes_of(number)]
    assigned += [(name, node) for name, count in LARGE.items() for node in range(count)]
    yield "instances", transactions(operation for name, node in assigned for operation in instance(name, node))
    yield "keys", transactions(map(set_key, range(KEYS)))
    yield "policies", (http("PUT", "/v1/acl/policy", {"Name": f"team-{team}", "Rules": _rules(team)}) for team in range(TEAMS))
    tokens = ({"SecretID": token(number), "Policies": [{"Name": f"team-{number % TEAMS}"}]} for number in range(TOKENS))
    yield "tokens", (http("PUT", "/v1/acl/token", body) for body in tokens)
    queries = ({"Name": f"query-{number}", "Service": {"Service": service(SERVICES - 3 - 3 * number)}} for number in range(QUERIES))
    yield "queries", (http("POST", "/v1/query", body) for body in queries)
    checks = ({"Name": f"local-{number}", "Check": {"TTL": "24h", "Status": "passing"}} for number in range(TTL_CHECKS))
    yield "checks", (http("PUT", "/v1/agent/service/register", body) for body in checks)


def _rules(team: int) -> str:
    """A team finds everything, and writes its own keys and services."""
    rules = [(kind, "", "read") for kind in ("node", "service", "query")]
    rules += [("session", "", "write"), ("key", f"team-{team:02}/", "write"), ("service", f"team-{team}-", "write")]
    rules += [("service", "local-", "write")]
    return "\n".join(f'{kind}_prefix "{prefix}" {{ policy = "{policy}" }}' for kind, prefix, policy in rules)


def transactions(operations: Iterable[dict[str, Any]], token: str = MANAGEMENT) -> Iterator[Http]:
    source = iter(operations)
    while part := list(itertools.islice(source, IN_TRANSACTION)):
        yield http("PUT", "/v1/txn", part, token=token)
