"""HTTP: requests as clients make them from the API's own description, with odd values, heads and ends, and with changed bytes."""

import json
import random
from typing import Any
from urllib.parse import quote

from ...unit.gossip.hostile import mutate
from . import odd
from .message import AGENTS, Message

NOT_ASKED = ("/v1/agent/leave",)
"""It ends the agent, as it should."""

_SERVICE = {"Service": "web", "ID": "web-1", "Port": 80, "Tags": ["v1", "v2"], "Address": "127.0.42.3", "Meta": {"a": "b"},
            "Weights": {"Passing": 1, "Warning": 1}, "EnableTagOverride": False, "TaggedAddresses": {"lan": {"Address": "127.0.42.3",
            "Port": 80}}}  # fmt: skip
_TARGET = "127.0.42.9:8080"
_CHECKS: tuple[dict[str, Any], ...] = (
    {"TTL": "10s", "Status": "passing", "Notes": "n", "DeregisterCriticalServiceAfter": "10m"},
    {"HTTP": f"http://{_TARGET}/health", "Method": "POST", "Header": {"X": ["y"]}, "Body": "b", "Interval": "1s", "Timeout": "1s"},
    {"HTTP": f"https://{_TARGET}/health", "TLSSkipVerify": True, "TLSServerName": "x", "Interval": "1s", "OutputMaxSize": 100},
    {"TCP": _TARGET, "Interval": "1s", "SuccessBeforePassing": 1, "FailuresBeforeCritical": 2},
    {"UDP": _TARGET, "Interval": "1s"}, {"GRPC": f"{_TARGET}/web", "GRPCUseTLS": False, "Interval": "1s"},
    {"H2PING": _TARGET, "H2PingUseTLS": False, "Interval": "1s"}, {"AliasService": "web-1"}, {"AliasNode": "server"},
    {"DockerContainerID": "c0", "Shell": "/bin/sh", "Args": ["/check"], "Interval": "1s"},
)  # fmt: skip
_NODE = {"Node": "fuzzed", "Address": "127.0.42.3", "Datacenter": "dc1"}
_QUERIES = (
    {"Name": "web", "Service": {"Service": "web", "Tags": ["v1", "!v2"], "Failover": {"NearestN": 1, "Datacenters": ["dc2"]}}},
    {"Name": "we", "Template": {"Type": "name_prefix_match", "Regexp": "^we(.*)$"}, "Service": {"Service": "we${match(1)}"}},
)  # fmt: skip
BODIES: dict[str, tuple[Any, ...]] = {
    "/v1/query": _QUERIES,
    "/v1/query/{query}": _QUERIES,
    "/v1/session/create": (
        {"Name": "web", "TTL": "10s", "LockDelay": "1s", "Behavior": "delete", "NodeChecks": ["serfHealth"]},
        {"Node": "server", "Checks": [], "ServiceChecks": [{"ID": "c"}], "LockDelay": 15},
    ),
    "/v1/txn": (
        [{"KV": {"Verb": "set", "Key": "web", "Value": "eA==", "Flags": 1}}, {"KV": {"Verb": "get-tree", "Key": ""}}],
        [{"KV": {"Verb": "cas", "Key": "web/1", "Value": "", "Index": 0}}, {"KV": {"Verb": "delete-tree", "Key": "web"}}],
        [{"Node": {"Verb": "set", "Node": _NODE}}, {"Service": {"Verb": "set", "Node": "fuzzed", "Service": _SERVICE}}],
        [{"Check": {"Verb": "set", "Check": {"Node": "fuzzed", "CheckID": "c", "Name": "c", "Status": "passing"}}}],
    ),
    "/v1/catalog/register": (
        {
            **_NODE,
            "ID": "55555555-5555-4555-8555-555555555555",
            "NodeMeta": {"a": "b"},
            "TaggedAddresses": {"wan": "127.0.42.3"},
            "Service": _SERVICE,
        },
        {
            **_NODE,
            "SkipNodeUpdate": True,
            "Service": _SERVICE,
            "Check": {"Name": "c", "CheckID": "c", "Status": "passing", "ServiceID": "web-1"},
        },
        {**_NODE, "Checks": [{"Name": "d", "Status": "critical", "Output": "o", "Definition": {"TCP": _TARGET, "IntervalDuration": "1s"}}]},
    ),
    "/v1/catalog/deregister": (_NODE, {**_NODE, "ServiceID": "web-1"}, {**_NODE, "CheckID": "c"}),
    "/v1/agent/service/register": tuple(
        {"Name" if name == "Service" else name: value for name, value in _SERVICE.items()} | {"Checks": [check, _CHECKS[0]]}
        for check in _CHECKS
    ),
    "/v1/agent/check/register": tuple({"Name": "c", "ID": "c", "ServiceID": "", **check} for check in _CHECKS),
    "/v1/agent/check/update/{check}": ({"Status": "passing", "Output": "fine"},),
    "/v1/coordinate/update": ({"Node": "fuzzed", "Coord": {"Vec": [0.1] * 8, "Error": 1.5, "Adjustment": 0, "Height": 1e-5}},),
    "/v1/links/inbound/{link}": ({"Policies": ["shared"], "TTL": "1h"},),
    "/v1/links/outbound": ({"Invitation": "rostralink1_", "Name": "west", "Servers": ["127.0.0.1"]},),
    "/v1/operator/keyring": ({"Key": "3lg9DxVfKNzI8O+IQ5Ek+Q=="},),
    "/v1/operator/secrets/backup-key": ({"Key": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"},),
    "/v1/operator/secrets/token": ({"SecretID": "55555555-5555-4555-8555-555555555555"},),
    "/v1/operator/autopilot/configuration": (
        {
            "CleanupDeadServers": True,
            "LastContactThreshold": "200ms",
            "MaxTrailingLogs": 250,
            "ServerStabilizationTime": "10s",
            "MinQuorum": 0,
        },
    ),
}
_HEADERS = ("X-Consul-Token: x", "Connection: close", "Expect: 100-continue", "Accept-Encoding: gzip", "Transfer-Encoding: chunked",
"Content-Length: 5", "Content-Length: -1", "Host: [", "Origin: null", "Accept: \x7f", "X-Forwarded-For: é", "Upgrade: h2c",
"X-Consul-Namespace: a")  # fmt: skip


class Http:
    """Makes requests for the routes that ``document`` (OpenAPI) describes."""

    def __init__(self, document: dict[str, Any]) -> None:
        self._schemas = document["components"]["schemas"]
        self._names = sorted({name for schema in self._schemas.values() for name in schema.get("properties", {})})
        self._operations = [
            (method.upper(), path, operation)
            for path, operations in sorted(document["paths"].items())
            for method, operation in sorted(operations.items())
            if path not in NOT_ASKED
        ]
        writes = [each for each in self._operations if "requestBody" in each[2]]
        self._operations += writes * 4  # most of the code is behind these

    def make(self, rng: random.Random) -> Message:
        requests = [self._request(rng) for _ in range(rng.choice((1, 1, 1, 3)))]
        data = b"".join(requests)
        if rng.random() < 0.25:
            data = mutate(data, requests, rng)
        parts: tuple[bytes, ...] = (data,)
        if rng.random() < 0.1:
            cut = rng.randrange(len(data) + 1)
            parts = (data[:cut], data[cut:])
        return Message(rng.choice(AGENTS), rng.choice(("HTTP",) * 17 + ("HTTPS", "HTTPS without TLS", "metrics")), parts)

    def _request(self, rng: random.Random) -> bytes:
        method, path, operation = rng.choice(self._operations)
        head, _, tail = path.partition("{")
        target = head + (quote(_text(rng), safe="/%" if rng.random() < 0.2 else "/") if tail else "")
        named = [each["name"] for each in operation["parameters"] if each["in"] == "query"]
        asked = [f"{name}={quote(_parameter(name, rng))}" for name in rng.sample(named, min(len(named), rng.randrange(4)))]
        if "index" in named:
            asked.append("wait=10ms")
        body = self._body(path, operation, rng) if "requestBody" in operation else b""
        headers = ["Host: 127.0.42.1:8500", *rng.sample(_HEADERS, rng.choice((0, 0, 0, 0, 1, 2)))]
        if body:
            headers.append(f"Content-Length: {len(body)}")
        first = f"{method} {target}{'?' if asked else ''}{'&'.join(asked)} HTTP/1.1"
        return "\r\n".join((first, *headers, "", "")).encode("utf-8", "surrogatepass") + body

    def _body(self, path: str, operation: dict[str, Any], rng: random.Random) -> bytes:
        schema = next(iter(operation["requestBody"]["content"].values()))["schema"]
        if not schema:
            return rng.randbytes(rng.randrange(200))
        body: Any = rng.choice(BODIES[path])
        for _ in range(rng.choice((0, 1, 1, 2))):
            body = self._with_odd_part(body, rng)
        if rng.random() < 0.1:
            body = odd.json_value(rng, self._names)
        text = json.dumps(body)
        if rng.random() < 0.1:
            text = text.replace('"web', '"\\ud800web')  # half a character: JSON can say it, UTF-8 cannot
        if rng.random() < 0.03:
            text = '{"Meta":' * 30_000 + text
        return text.encode()

    def _with_odd_part(self, value: Any, rng: random.Random) -> Any:
        """The same but for one part, at any depth."""
        if isinstance(value, dict) and value and rng.random() < 0.9:
            name = rng.choice(list(value))
            return {**value, name: self._with_odd_part(value[name], rng)}
        if isinstance(value, list) and value and rng.random() < 0.7:
            position = rng.randrange(len(value))
            return [*value[:position], self._with_odd_part(value[position], rng), *value[position + 1 :]]
        return rng.choice(odd.STRINGS) if isinstance(value, str) and rng.random() < 0.7 else odd.json_value(rng, self._names)


def _text(rng: random.Random) -> str:
    return rng.choice(("web", "web-1", "server", "client", "fuzzed", "c")) if rng.random() < 0.6 else rng.choice(odd.STRINGS)


def _parameter(name: str, rng: random.Random) -> str:
    usual = {
        "index": "1",
        "near": "_agent",
        "tag": "v1",
        "node-meta": "a:b",
        "dc": "dc1",
        "enable": "true",
        "filter": 'Node == "server"',
        "cas": "1",
    }
    if name == "wait" or (name in usual and rng.random() < 0.5):
        return usual.get(name, "10ms")
    return rng.choice((rng.choice(odd.STRINGS), str(rng.choice(odd.INTEGERS + odd.HUGE[:4]))))
