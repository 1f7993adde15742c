"""The data that calls find. Each ``reset`` function removes what earlier calls have left, and writes its records again."""

from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.unit.catalog.acl.logins.credentials import CURVE

from .twins import NODE, Twins, is_permanent
from .wire import Http

NARROW: Final = "aaaaaaaa-0000-4000-8000-000000000002"
"""The secret of a token that may use only some of the records."""
SECRET: Final = "bbbbbbbb-0000-4000-8000-000000000003"
"""The secret of a token that the run changes."""
UNKNOWN_TOKEN: Final = "cccccccc-0000-4000-8000-000000000004"
JWT_CONFIG: Final = {
    "JWTValidationPubKeys": [CURVE.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()],
    "JWTSupportedAlgs": ["ES256"],
}
ACL_LISTS: Final = {
    "auth-method": "auth-methods",
    "binding-rule": "binding-rules",
    "token": "tokens",
    "role": "roles",
    "policy": "policies",
}
ACL_IDS: Final = {**dict.fromkeys(ACL_LISTS, "ID"), "auth-method": "Name", "token": "AccessorID"}
_DEFINITION: Final = {
    **dict.fromkeys(("TCP", "UDP", "GRPC", "H2PING"), "127.0.0.1:1"),
    **{name: name for name in ("Method", "Body", "Shell", "DockerContainerID", "AliasNode", "AliasService", "OSService", "TLSServerName")},
    **dict.fromkeys(("GRPCUseTLS", "TCPUseTLS", "TLSSkipVerify", "DisableRedirects"), True),
    "HTTP": "http://127.0.0.1:1",
    "Header": {"Accept": ["a", "b"]},
    "ScriptArgs": ["true"],
    "H2PingUseTLS": False,
    "TTL": "1h",
    "Interval": "2h",
    "Timeout": "3s",
    "DeregisterCriticalServiceAfter": "4h",
    "SuccessBeforePassing": 1,
    "FailuresBeforeWarning": 2,
    "FailuresBeforeCritical": 3,
    "OutputMaxSize": 100,
}
"""A check with every field, because HTTP omits empty ones. The catalog only stores it."""


def create_narrow_token(twins: Twins) -> None:
    names = {"node": "n1", "service": "web", "key_prefix": "a/", "session": "n1", "query": "q1", "event": "web"}
    twins.write(
        "PUT /v1/acl/policy",
        {"Name": "narrow", "Rules": "\n".join(f'{kind} "{name}" {{ policy = "write" }}' for kind, name in names.items())},
    )
    twins.write("PUT /v1/acl/token", {"SecretID": NARROW, "Policies": [{"Name": "narrow"}]})


def _remove_all(twins: Twins, path: str, route: str, name: str = "ID") -> None:
    for agent in (twins.first, twins.second):
        found = agent.get(path)
        for record in found.get("Prefixes", found.values()) if isinstance(found, dict) else found:
            if not is_permanent(record):
                agent.send(Http(route, record[name]))


def reset_data(twins: Twins) -> None:
    for agent in (twins.first, twins.second):
        for node in agent.get("/v1/catalog/nodes"):
            if node["Node"] not in (NODE, "guest"):
                agent.send(Http("PUT /v1/catalog/deregister", body={"Node": node["Node"]}))
    _remove_all(twins, "/v1/session/list", "PUT /v1/session/destroy/")
    _remove_all(twins, "/v1/query", "DELETE /v1/query/")
    _remove_all(twins, "/v1/operator/kv-history", "DELETE /v1/operator/kv-history/", "Prefix")
    twins.write("DELETE /v1/kv/?recurse")
    twins.write("PUT /v1/operator/kv-history/a/")
    for node, status in (("n1", "passing"), ("n2", "warning")):
        service = {"Service": "web", "Port": 80, "Tags": ["a", node], "Meta": {"external-source": "test"}}
        checks = [{"Name": "c1", "ServiceID": "web", "Status": status, "Output": "text"}, {"Name": "c2", "Status": "passing"}]
        twins.write(
            "PUT /v1/catalog/register",
            {"Node": node, "Address": "127.0.0.8", "NodeMeta": {"rack": node}, "Service": service, "Checks": checks},
        )
    proxy = {
        "Connect": {"Native": True},
        "SocketPath": "/db.sock",
        "Service": "db",
        "Kind": "connect-proxy",
        "Proxy": {"DestinationServiceName": "web"},
        "Locality": {"Region": "r", "Zone": "z"},
        "Ports": [{"Name": "sql", "Port": 81, "Default": True}],
        "TaggedAddresses": {"wan": {"Address": "127.0.0.7", "Port": 82}},
    }
    twins.write(
        "PUT /v1/catalog/register",
        {
            "Node": "n3",
            "Address": "127.0.0.7",
            "Locality": {"Region": "r"},
            "Service": proxy,
            "Check": {"Name": "c9", "Definition": _DEFINITION},
        },
    )
    twins.write("PUT /v1/coordinate/update", {"Node": "n2", "Coord": {"Vec": [0.1] * 8, "Error": 1, "Height": 0.1}})
    holder = {
        "Name": "holder",
        "Node": "n1",
        "NodeChecks": ["c2"],
        "Checks": ["c2"],
        "ServiceChecks": [{"ID": "c1"}],
        "LockDelay": "0s",
        "TTL": "1h",
    }
    session = twins.write("PUT /v1/session/create", holder)["ID"]
    for key in (f"a/1?acquire={session}", "a/b/2?flags=7", "web"):
        twins.write(f"PUT /v1/kv/{key}", b"value")
    twins.write(
        "POST /v1/query",
        {"Name": "q1", "Service": {"Service": "web", "Failover": {"Targets": [{"Datacenter": "dc1"}]}}, "DNS": {"TTL": "5s"}},
    )


def reset_agent(twins: Twins) -> None:
    twins.write("PUT /v1/agent/maintenance?enable=false")
    _remove_all(twins, "/v1/agent/services", "PUT /v1/agent/service/deregister/")
    _remove_all(twins, "/v1/agent/checks", "PUT /v1/agent/check/deregister/", "CheckID")
    for service, check in (("web", "c1"), ("db", "c2")):
        twins.write("PUT /v1/agent/service/register", {"Name": service, "Tags": ["a"], "Check": {"CheckID": check, "TTL": "1h"}})


def reset_acl(twins: Twins) -> None:
    for kind, plural in ACL_LISTS.items():
        _remove_all(twins, f"/v1/acl/{plural}", f"DELETE /v1/acl/{kind}/", ACL_IDS[kind])
    links = {
        "Policies": [{"Name": "web"}],
        "ServiceIdentities": [{"ServiceName": "web", "Datacenters": ["dc1"]}],
        "NodeIdentities": [{"NodeName": "n1", "Datacenter": "dc1"}],
        "TemplatedPolicies": [{"TemplateName": "builtin/service", "TemplateVariables": {"Name": "db"}, "Datacenters": ["dc1"]}],
    }
    twins.write("PUT /v1/acl/policy", {"Name": "web", "Rules": 'key "web" { policy = "read" }'})
    twins.write("PUT /v1/acl/role", {"Name": "web", **links})
    twins.write("PUT /v1/acl/token", {"SecretID": SECRET, "Name": "web", "ExpirationTTL": "2h", "Roles": [{"Name": "web"}], **links})
    optional = {"DisplayName": "Web", "Description": "text", "MaxTokenTTL": "1h", "TokenLocality": "local", "TokenNameFormat": "login"}
    twins.write("PUT /v1/acl/auth-method", {"Name": "web", "Type": "jwt", "Config": JWT_CONFIG, **optional})
    twins.write(
        "PUT /v1/acl/binding-rule",
        {"AuthMethod": "web", "BindType": "templated-policy", "BindName": "builtin/node", "BindVars": {"Name": "n1"}},
    )


def reset_operator(twins: Twins) -> None:
    twins.write("PUT /v1/operator/autopilot/configuration", {"LastContactThreshold": "1s", "MaxTrailingLogs": 250})


def reset_admission(twins: Twins) -> None:
    _remove_all(twins, "/v1/links", "DELETE /v1/links/inbound/", "Name")
    _remove_all(twins, "/v1/acl/invitations", "DELETE /v1/acl/invitation/")
    twins.write("PUT /v1/links/inbound/web", {"Policies": ["web"]})
