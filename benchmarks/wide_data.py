"""The catalog of the wide benchmark, and the values of the variables in its rows.

A row is written with ``$variables``. These name stored records, and each request of a row gets another one:

| ``$node``, ``$address``, ``$hex``, ``$reverse`` | a catalog node, and its address in three forms |
| ``$service`` | a service with five instances. ``$wide`` has one on every fifth node |
| ``$key``, ``$prefix`` | a key, and a prefix with ten keys. All keys are under ``$app`` |
| ``$local``, ``$check`` | a service of the agent ``$agent``, and its TTL check |
| ``$session``, ``$query``, ``$token``, ``$policy``, ``$role``, ``$rule`` | IDs; ``$query_name`` and so on are names |

``$new``, ``$uuid`` and ``$count`` never repeat. ``$id`` and ``$secret`` are the first two UUIDs in the latest response that had any.
"""

import asyncio
import base64
import enum
import itertools
import json
import random
import re
import socket
import string
import uuid
from collections.abc import Iterable, Iterator
from typing import Any, Final

import fleet_data as data
import jwt
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from fleet_load import Http, Listener, send_all, store_all
from layout_nodes import Node

from rostra.common.backup.seal import new_key
from tests.support.waiting import eventually

APPLICATION: Final = "0a991100-0000-4000-8000-000000000000"
"""The secret of the application's token. DNS uses it too."""
GOSSIP_KEY: Final = base64.b64encode(b"for a benchmark only, no secret!").decode()
INSTANCES: Final = 5
KEYS_IN_PREFIX: Final = 10
MAX_COORDINATES: Final = 500
"""Consul drops the updates beyond 640 in one batch."""
MIN_NODES: Final = 10
READY_S: Final = 60.0
UNIQUE: Final = frozenset({"new", "uuid", "count"})
UUID: Final = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")

_SIGNING_KEY: Final = ec.generate_private_key(ec.SECP256R1())
_PUBLIC_KEY: Final = _SIGNING_KEY.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
METHOD_CONFIG: Final = {"JWTValidationPubKeys": [_PUBLIC_KEY], "JWTSupportedAlgs": ["ES256"]}
JWT: Final = jwt.encode({"sub": "benchmark", "iat": 1, "nbf": 1, "exp": 2**32}, jwt.Key.load(_SIGNING_KEY, "ES256"))
COORDINATE: Final = {"Vec": [0.001] * 8, "Error": 0.2, "Adjustment": 0, "Height": 0.0001}

type Values = dict[str, str]


class Access(enum.StrEnum):
    """The access control of a system."""

    OFF = "off"
    ON = "on"
    SECURE = "secure"
    """A secure cluster. Consul has no such mode, so it runs only the rows that need it."""


def settings(access: Access) -> list[str]:
    """Returns the flags of each agent, in the spelling that Consul 1.8 knows too."""
    if access is Access.SECURE:
        return ["-grpc-port=8502"]
    tokens = f'master = "{data.MANAGEMENT}" agent = "{data.MANAGEMENT}" default = "{APPLICATION}"'
    acl = [f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}'] if access is Access.ON else []
    return [f"-encrypt={GOSSIP_KEY}", "-grpc-port=8502", '-hcl=telemetry { prometheus_retention_time = "1h" }', *acl]


class Catalog:
    """What one system stores. The same ``size`` (the number of nodes) and ``seed`` give the same names, but the servers choose the IDs."""

    def __init__(self, size: int, seed: int, management: str) -> None:
        self.management = management
        """The management token. Empty without ACLs."""
        self._random = random.Random(seed)
        self._count = itertools.count(1)
        self.app = self._word()
        addresses = [data.address(number) for number in range(size)]
        prefixes = [f"{self.app}/{name}/" for name in self._names(size)]
        self.pools: dict[str, list[str]] = {
            "app": [self.app],
            "node": self._names(size),
            "address": addresses,
            "hex": [socket.inet_aton(address).hex() for address in addresses],
            "reverse": [".".join(reversed(address.split("."))) for address in addresses],
            "service": self._names(size),
            "wide": self._names(1),
            "prefix": prefixes,
            "key": [prefix + name for name in self._names(KEYS_IN_PREFIX) for prefix in prefixes],
            "local": [f"{self.app}-{name}" for name in self._names(size // 10)],
            "query_name": [f"{self.app}-{name}" for name in self._names(size // 5)],
            **{f"{kind}_name": self._names(size // 10) for kind in ("policy", "role")},
            "method": self._names(1),
            "config": [json.dumps(METHOD_CONFIG)],
            "coordinate": [json.dumps(COORDINATE)],
            "jwt": [JWT],
            "gossip_key": [GOSSIP_KEY],
            "backup_key": [new_key()[1]],
        }
        self.pools["check"] = [f"service:{name}" for name in self.pools["local"]]
        self.pools["placed_node"] = self.pools["node"][:MAX_COORDINATES]

    def values(self, number: int) -> Values:
        count = next(self._count)
        unique = {"new": f"{self.app}-new-{count}", "uuid": str(uuid.uuid4()), "count": str(count)}
        return {name: pool[number % len(pool)] for name, pool in self.pools.items()} | unique

    def variety(self, variables: Iterable[str]) -> int:
        """Returns how many different requests a row with these variables has."""
        return max((len(self.pools.get(name, ())) for name in variables), default=1) or 1

    async def store(self, node: Node) -> None:
        """Stores everything, and waits until it can be read."""
        listener, pools, agent = node.listener, self.pools, node.processes[-1]
        pools |= {"agent": [agent.node], "server_host": [node.processes[0].host], "url": [f"http://{agent.http_address}"]}
        if self.management:
            await self._store_access(listener)
        await store_all(listener, data.transactions(self._nodes(), self.management), 4)
        updates = ({"Node": name, "Coord": {**COORDINATE, "Height": self._random.random() / 100}} for name in pools["placed_node"])
        await store_all(listener, (self._http("PUT", "/v1/coordinate/update", body) for body in updates), 8)
        await store_all(listener, data.transactions(itertools.chain(self._instances(), self._keys()), self.management), 4)
        sessions = ({"Name": name, "TTL": "24h"} for name in pools["query_name"])
        await self._create("session", listener, "PUT /v1/session/create", sessions)
        named = zip(pools["query_name"], pools["service"], strict=False)
        await self._create("query", listener, "POST /v1/query", ({"Name": name, "Service": {"Service": each}} for name, each in named))
        local = ({"Name": name, "Port": 80, "Check": {"TTL": "24h", "Status": "passing"}} for name in pools["local"])
        await store_all(listener, (self._http("PUT", "/v1/agent/service/register", body) for body in local), 4)
        await store_all(listener, (self._http("PUT", f"/v1/event/fire/{name}", b"payload") for name in pools["local"][:10]), 1)
        placed = len(pools["placed_node"])
        await asyncio.to_thread(eventually, lambda: len(agent.get("/v1/coordinate/nodes")) >= placed, READY_S, "coordinates are stored")

    async def _store_access(self, listener: Listener) -> None:
        """The application discovers everything, and writes only its own keys, services, queries and events."""
        pools = self.pools
        rules = [(kind, "", "read") for kind in ("node", "service", "query", "agent")] + [("session", "", "write")]
        rules += [(kind, self.app, "write") for kind in ("key", "service", "query", "event", "node")]
        text = "\n".join(f'{kind}_prefix "{prefix}" {{ policy = "{policy}" }}' for kind, prefix, policy in rules)
        await self._create("policy", listener, "PUT /v1/acl/policy", [{"Name": self.app, "Rules": text}])
        await self._create("token", listener, "PUT /v1/acl/token", [{"SecretID": APPLICATION, "Policies": [{"Name": self.app}]}])
        policies = ({"Name": name, "Rules": f'service "{name}" {{ policy = "read" }}'} for name in pools["policy_name"])
        await self._create("policy", listener, "PUT /v1/acl/policy", policies)
        linked = [{"Policies": [{"Name": name}]} for name in pools["policy_name"]]
        roles = ({"Name": name, **links} for name, links in zip(pools["role_name"], linked, strict=True))
        await self._create("role", listener, "PUT /v1/acl/role", roles)
        await self._create("token", listener, "PUT /v1/acl/token", linked * 2)
        method = {"Name": pools["method"][0], "Type": "jwt", "Config": METHOD_CONFIG}
        await store_all(listener, iter([self._http("PUT", "/v1/acl/auth-method", method)]), 1)
        rule = {"AuthMethod": method["Name"], "BindType": "service", "BindName": self.app}
        await self._create("rule", listener, "PUT /v1/acl/binding-rule", [rule])

    async def _create(self, pool: str, listener: Listener, route: str, bodies: Iterable[Any]) -> None:
        """Creates records in order, and makes their IDs the values of a variable."""
        method, target = route.split()
        ids = self.pools[pool] = []
        requests = (self._http(method, target, body) for body in bodies)
        await send_all(listener, requests, 1, lambda response: ids.append(UUID.findall(response.body)[0].decode()))

    def _http(self, method: str, target: str, body: Any) -> Http:
        return data.http(method, target, body, token=self.management)

    def _nodes(self) -> Iterator[dict[str, Any]]:
        for number, (name, address) in enumerate(zip(self.pools["node"], self.pools["address"], strict=True)):
            yield {"Node": {"Verb": "set", "Node": {"Node": name, "Address": address, "Meta": {"rack": f"r{number // 10}"}}}}

    def _instances(self) -> Iterator[dict[str, Any]]:
        nodes = self.pools["node"]
        placed = [(name, (number + each) % len(nodes)) for number, name in enumerate(self.pools["service"]) for each in range(INSTANCES)]
        placed += [(self.pools["wide"][0], number) for number in range(0, len(nodes), 5)]
        for name, number in placed:
            service = {"ID": name, "Service": name, "Port": 8000, "Tags": ["v1", f"zone-{number % 3}"], "Meta": {"version": "1"}}
            check = {"Node": nodes[number], "CheckID": f"service:{name}", "Name": "alive", "Status": "passing", "ServiceID": name}
            yield {"Service": {"Verb": "set", "Node": nodes[number], "Service": service}}
            yield {"Check": {"Verb": "set", "Check": check}}

    def _keys(self) -> Iterator[dict[str, Any]]:
        for key in self.pools["key"]:
            yield {"KV": {"Verb": "set", "Key": key, "Value": base64.b64encode(key.encode().ljust(100, b"x")).decode()}}

    def _word(self) -> str:
        return "".join(self._random.choices(string.ascii_lowercase, k=self._random.randint(5, 12)))

    def _names(self, count: int) -> list[str]:
        return [f"{self._word()}-{number}" for number in range(count)]
