"""The records in the fixtures: the requests that wrote each one, and the response that shows it.

Most records exist once for each stage. Those of ``SNAPSHOT`` were written before the server saved a snapshot, and those of ``LOG`` after
it. The fixtures of a release never change, so a new record needs the ``since`` of a release that has no fixtures yet.
"""

import base64
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final
from uuid import NAMESPACE_DNS, uuid5

from rostra.version import version_order

from ..harness.http import Api, Json

SNAPSHOT, LOG = STAGES = ("snapshot", "log")
IDS: Final = frozenset({"ID", "AccessorID", "SecretID", "Session"})
INDEXES: Final = frozenset({"CreateIndex", "ModifyIndex", "Index"})
"""The fields whose values the release chose. The archive has its responses, for comparison."""
ALL_BYTES: Final = base64.b64encode(bytes(range(256))).decode()
CENTURY: Final = "876000h"
LOGIN_KEY: Final = """\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEZQ17mC/3dj8vnsHRUHcecG5c25LI
fHu+6zlUvp/bn0cwPVlQM7/4/y40dafXWsCqAxSx6RZF2CUXvTktY9cUTg==
-----END PUBLIC KEY-----
"""


@dataclass(frozen=True)
class Record:
    """Something that was stored, or deleted."""

    path: str
    """The request that reads it."""
    expected: Json
    """The response, without the fields that do not matter. None means that there is no such record."""
    write: Callable[[Api], object] = lambda api: None
    """Stores it. The default is for a record that the cluster or an earlier row has written."""
    where: Mapping[str, Json] = field(default_factory=dict)
    """Selects one item if the response is a list."""
    token: str | None = None
    """The secret for the read, if not the management token."""
    since: str = "0.1.0"
    until: str = ""
    """The last release that could store it, if later ones cannot."""

    @property
    def name(self) -> str:
        return " ".join([self.path, *map(str, self.where.values())])

    def exists_in(self, release: str) -> bool:
        return version_order(self.since) <= version_order(release) <= version_order(self.until or release)

    def read(self, api: Api) -> Json:
        """Returns the record from the API, after asserting that it is as expected."""
        response = api.get(self.path, headers=None if self.token is None else {"X-Consul-Token": self.token})
        is_missing = response.status_code == 404 or "ACL not found" in response.text
        assert response.is_success or is_missing, f"{self.name}: {response.status_code} {response.text}"
        found = None if is_missing else response.json()
        if self.where:
            found = next((each for each in found or () if trimmed(each, self.where) == self.where), None)
        assert trimmed(found, self.expected) == self.expected, f"{self.name}: expected {self.expected}, found {found}"
        return found


def trimmed(found: Json, pattern: Json) -> Json:
    """Returns ``found`` with only the fields that ``pattern`` has, at any depth."""
    if isinstance(found, dict) and isinstance(pattern, dict):
        return {name: trimmed(found[name], value) for name, value in pattern.items() if name in found}
    if isinstance(found, list) and isinstance(pattern, list) and len(found) == len(pattern):
        return [trimmed(*pair) for pair in zip(found, pattern, strict=True)]
    return found


def values_of(fields: frozenset[str], found: Json, path: str = "") -> dict[str, Json]:
    """Returns the values of these fields at any depth, by their paths. Empty values are omitted."""
    values = {}
    for name, value in found.items() if isinstance(found, dict) else enumerate(found) if isinstance(found, list) else ():
        if isinstance(value, dict | list):
            values |= values_of(fields, value, f"{path}/{name}")
        elif name in fields and value:
            values[f"{path}/{name}"] = value
    return values


def send(api: Api, method: str, path: str, body: Json = None) -> Json:
    """Returns the response to a write, which must succeed."""
    response = api.ask(method, path, body, within_s=15)
    assert response.is_success, f"{method} {path}: {response.status_code} {response.text}"
    assert response.text.strip() != "false", f"{method} {path} had no effect"
    return response.json() if response.content else None


def _requests(*requests: tuple[str, Json]) -> Callable[[Api], object]:
    """Returns a function that sends the requests. Each is a method with a path, and a body."""
    return lambda api: [send(api, *line.split(), body) for line, body in requests]


def _uuid(name: str) -> str:
    return str(uuid5(NAMESPACE_DNS, f"{name}.invalid"))


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def catalog(stage: str) -> Iterator[Record]:
    """Nodes, services and checks that no agent owns."""
    name = f"node-{stage}"
    node = {"ID": _uuid(name), "Node": name, "Address": "192.0.2.1", "TaggedAddresses": {"wan": "198.51.100.1"}}
    meta = {"rack": "Zürich 3"}
    yield Record(
        f"/v1/catalog/node/{name}", {"Node": {**node, "Meta": meta}}, _requests(("PUT /v1/catalog/register", {**node, "NodeMeta": meta}))
    )

    def register(**parts: Json) -> tuple[str, Json]:
        return "PUT /v1/catalog/register", {**node, "SkipNodeUpdate": True, **parts}

    def service(kind: str, since: str, **fields: Json) -> Record:
        body = {"ID": f"{kind}-{stage}-1", "Service": f"{kind}-{stage}", **fields}
        return Record(f"/v1/health/service/{kind}-{stage}", [{"Service": body}], _requests(register(Service=body)), since=since)

    yield service(
        "web",
        "0.1.0",
        Tags=["blue", "v2"],
        Address="192.0.2.2",
        Port=8080,
        Meta={"team": "shop"},
        Weights={"Passing": 7, "Warning": 2},
        TaggedAddresses={"wan": {"Address": "198.51.100.2", "Port": 80}},
        EnableTagOverride=True,
    )
    yield service("proxy", "0.3.0", Kind="connect-proxy", Port=21000, Proxy={"DestinationServiceName": "db"})
    yield service("native", "0.3.0", Connect={"Native": True}, Locality={"Region": "north", "Zone": "a"})
    yield service("ports", "0.3.0", Ports=[{"Name": "http", "Port": 80, "Default": True}])
    for check in (
        {"CheckID": "disk", "Name": "Disk", "Status": "warning", "Notes": "of the node", "Output": "91 % full"},
        {"CheckID": "alive", "Name": "Alive", "Status": "passing", "ServiceID": f"web-{stage}-1"},
        {"CheckID": "page", "Name": "Page", "Status": "critical", "Definition": {"HTTP": "http://web.invalid/", "Interval": "10s"}},
    ):
        yield Record(f"/v1/health/node/{name}", check, _requests(register(Check=check)), where={"CheckID": check["CheckID"]})

    gone = {"Node": f"gone-{stage}", "Address": "192.0.2.3"}
    writes = _requests(("PUT /v1/catalog/register", gone), ("PUT /v1/catalog/deregister", {"Node": gone["Node"]}))
    yield Record(f"/v1/catalog/node/gone-{stage}", None, writes)

    coordinate = {"Vec": [0.25] * 8, "Error": 1.5, "Adjustment": 0.125, "Height": 0.5}
    update = _requests(("PUT /v1/coordinate/update", {"Node": name, "Coord": coordinate}))
    yield Record(f"/v1/coordinate/node/{name}", [{"Coord": coordinate}], update, since="0.2.0")

    created = {"ID": _uuid(f"cas-{stage}"), "Node": f"cas-{stage}", "Address": "192.0.2.4"}
    cas = _requests(("PUT /v1/txn", [{"Node": {"Verb": "cas", "Node": {**created, "ModifyIndex": 0}}}]))
    yield Record(f"/v1/catalog/node/cas-{stage}", {"Node": created}, cas, since="0.2.0")


def autopilot(*, has_tags: bool) -> Iterator[Record]:
    path = "/v1/operator/autopilot/configuration"
    body = {"CleanupDeadServers": False, "LastContactThreshold": "3s", "MaxTrailingLogs": 321, "ServerStabilizationTime": "1s"}
    if has_tags:
        body |= {"RedundancyZoneTag": "zone", "UpgradeVersionTag": "build"}
    yield Record(path, body, _requests((f"PUT {path}", body)))


def keys(stage: str) -> Iterator[Record]:
    """Keys, their history, sessions and locks."""
    kv = f"/v1/kv/{stage}"

    def key(name: str, expected: Json, write: Callable[[Api], object]) -> Record:
        return Record(f"{kv}/{name}", expected and [expected], write, since="0.2.0")

    yield key("größe", {"Value": _base64("42"), "Flags": 2**63 + 1}, _requests((f"PUT {kv}/größe?flags={2**63 + 1}", 42)))
    yield key("empty", {"Value": None}, _requests((f"PUT {kv}/empty", None)))
    transaction = [{"KV": {"Verb": "set", "Key": f"{stage}/binary", "Value": ALL_BYTES}}]
    yield key("binary", {"Value": ALL_BYTES}, _requests(("PUT /v1/txn", transaction)))
    yield key("deleted", None, _requests((f"PUT {kv}/deleted", 1), (f"DELETE {kv}/deleted", None)))
    yield key("tree/leaf", None, _requests((f"PUT {kv}/tree/leaf", 1), (f"DELETE {kv}/tree/?recurse", None)))

    session = {"Name": f"holder-{stage}", "Node": f"node-{stage}", "Behavior": "delete", "TTL": "86400s", "NodeChecks": ["disk"]}

    def lock_twice(api: Api) -> None:
        holder = send(api, "PUT", "/v1/session/create", {**session, "LockDelay": "7s"})["ID"]
        for verb in ("acquire", "release", "acquire"):
            send(api, "PUT", f"{kv}/lock?{verb}={holder}", 1)

    yield key("lock", {"Value": _base64("1")}, lock_twice)
    yield Record("/v1/session/list", {**session, "LockDelay": 7 * 10**9}, where={"Name": session["Name"]}, since="0.2.0")

    def destroy_session(api: Api) -> None:
        ended = send(api, "PUT", "/v1/session/create", {**session, "Name": f"ended-{stage}"})["ID"]
        send(api, "PUT", f"/v1/session/destroy/{ended}")

    yield Record("/v1/session/list", None, destroy_session, where={"Name": f"ended-{stage}"}, since="0.2.0")

    versions = [{"Value": _base64(str(number))} for number in (3, 2, 1)]
    writes = _requests((f"PUT /v1/operator/kv-history/{stage}/past/?keep=5", None), *((f"PUT {kv}/past/a", each) for each in (1, 2, 3)))
    yield Record(f"/v1/kv-history/{stage}/past/a", {"Versions": versions}, writes, since="0.4.0")


def queries(stage: str) -> Iterator[Record]:
    def query(name: str, since: str, until: str = "", **fields: Json) -> Record:
        body = {"Name": f"{name}-{stage}", **fields}
        return Record("/v1/query", body, _requests(("POST /v1/query", body)), where={"Name": body["Name"]}, since=since, until=until)

    service = {"Service": f"web-{stage}", "Tags": ["blue", "!old"], "OnlyPassing": True, "Failover": {"NearestN": 2}}
    yield query("nearest", "0.2.0", Service=service, DNS={"TTL": "10s"})
    yield query("targets", "0.3.0", Service={"Service": "db", "Failover": {"Targets": [{"Datacenter": "dc2"}]}})
    for name, until, pattern in (("template", "", "-([a-z]+)$"), ("spelling", "0.2.0", "-(?P<the-name>[a-z]{02})$")):
        yield query(name, "0.2.0", until, Template={"Type": "name_prefix_match", "Regexp": pattern}, Service={"Service": "${match(1)}"})
        yield Record(f"/v1/query/{name}-{stage}-db/explain", {"Query": {"Service": {"Service": "db"}}}, since="0.2.0", until=until)


def access(stage: str) -> Iterator[Record]:
    """The records of a cluster with ACLs."""

    def created(kind: str, path: str, body: Json, since: str = "0.2.0", where: Json = None) -> Record:
        return Record(f"/v1/acl/{path}", body, _requests((f"PUT /v1/acl/{kind}", body)), where=where or {}, since=since)

    def token(name: str, since: str, **fields: Json) -> Record:
        accessor = _uuid(f"accessor.{name}.{stage}")
        return created("token", f"token/{accessor}", {"AccessorID": accessor, "SecretID": _uuid(f"{name}.{stage}"), **fields}, since)

    policy = {"Name": f"reader-{stage}", "Description": "Reads keys", "Rules": f'key_prefix "{stage}/" {{ policy = "read" }}'}
    yield created("policy", f"policy/name/reader-{stage}", {**policy, "Datacenters": ["dc1"]})
    role = {"Name": f"team-{stage}", "Policies": [{"Name": policy["Name"]}], "ServiceIdentities": [{"ServiceName": "web"}]}
    yield created("role", f"role/name/team-{stage}", role)
    yield token("member", "0.2.0", Description="Has a role", Roles=[{"Name": role["Name"]}])
    yield Record(f"/v1/kv/{stage}/binary?keys", [f"{stage}/binary"], token=_uuid(f"member.{stage}"), since="0.2.0")
    yield token("node", "0.2.0", Local=True, NodeIdentities=[{"NodeName": "printer", "Datacenter": "dc1"}])
    yield token("named", "0.3.0", Name=f"auditor-{stage}", Policies=[{"Name": "builtin/global-read-only"}])
    yield token("templated", "0.3.0", TemplatedPolicies=[{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "db"}}])
    yield Record("/v1/acl/policy/name/builtin%2Fglobal-read-only", {"Name": "builtin/global-read-only"}, since="0.3.0")

    revoked = token("revoked", "0.2.0")
    yield Record(revoked.path, None, lambda api: (revoked.write(api), send(api, "DELETE", revoked.path)), since="0.2.0")

    method = {"Name": f"jobs-{stage}", "Type": "jwt", "MaxTokenTTL": "5m0s", "Config": {"JWTValidationPubKeys": [LOGIN_KEY]}}
    yield created("auth-method", f"auth-method/jobs-{stage}", method)
    rule = {"AuthMethod": method["Name"], "BindType": "role", "BindName": role["Name"], "Description": "Every job"}
    yield created("binding-rule", "binding-rules", rule, where={"AuthMethod": method["Name"]})


def of_agent(stage: str) -> Iterator[Record]:
    """What an agent stores in its own directory. A backup does not have it."""
    name = f"own-{stage}"
    service = {"ID": name, "Tags": ["local"], "Port": 9000, "Meta": {"stage": stage}}
    register = "PUT /v1/agent/service/register", {**service, "Name": name, "Check": {"CheckID": name, "TTL": "1h"}}
    yield Record("/v1/agent/services", {name: {**service, "Service": name}}, _requests(register))
    yield Record("/v1/agent/checks", {name: {"ServiceID": name, "Type": "ttl"}})

    check, result = f"lasting-{stage}", {"Status": "warning", "Output": "slow"}
    writes = _requests(("PUT /v1/agent/check/register", {"Name": check, "TTL": CENTURY}), (f"PUT /v1/agent/check/update/{check}", result))
    # Its status is not expected, because a stored heartbeat lasts at most ten years. 0.1 refuses a longer TTL.
    yield Record("/v1/agent/checks", {check: {"Name": check, "Type": "ttl"}}, writes, since="0.2.0")

    drained = f"drained-{stage}"
    writes = _requests(
        ("PUT /v1/agent/service/register", {"Name": drained}),
        (f"PUT /v1/agent/service/maintenance/{drained}?enable=true&reason=move", None),
    )
    yield Record("/v1/agent/checks", {f"_service_maintenance:{drained}": {"Status": "critical", "Notes": "move"}}, writes)


def default_token() -> Iterator[Record]:
    """A token that was given to an agent through its API. It applies to a request without a token."""
    write = _requests(("PUT /v1/agent/token/default", {"Token": _uuid(f"member.{SNAPSHOT}")}))
    yield Record(f"/v1/kv/{SNAPSHOT}/empty?keys", [f"{SNAPSHOT}/empty"], write, token="", since="0.2.0")


def agentless(stage: str) -> Iterator[Record]:
    """An instance on a virtual node. It is written through a gateway replica."""
    name = f"agentless-{stage}"
    body = {"Name": name, "Address": "192.0.2.5", "Port": 80, "Check": {"TTL": "24h", "Status": "passing"}}
    expected = {"Node": "agentless", "ServiceID": name, "ServiceAddress": "192.0.2.5", "ServicePort": 80}
    yield Record(f"/v1/catalog/service/{name}", [expected], _requests(("PUT /v1/agent/service/register", body)), since="0.7.0")


def members(names: list[str]) -> Iterator[Record]:
    """The admitted nodes of a secure cluster."""
    for name in names:
        yield Record("/v1/acl/nodes", {"Node": name}, where={"Node": name}, since="0.4.0")


def links() -> Iterator[Record]:
    """A link in each direction, with a cluster that no longer runs."""
    for name, direction in (("reader", "inbound"), ("west", "outbound")):
        yield Record("/v1/links", {"Direction": direction}, where={"Name": name}, since="0.7.0")
