"""ACL records and logins."""

import json
from typing import Any, Final

from tests.unit.catalog.acl.logins.credentials import signed

from ..json_form import to_json, word
from ..records import ACL_IDS, ACL_LISTS, JWT_CONFIG, NARROW, SECRET
from ..twins import Twins
from ..wire import ROOT, Http, Reply
from .pair import Pair, body_as

RECORDS: Final = [f"/v1/acl/{plural}" for plural in ACL_LISTS.values()]
_ID_FIELDS: Final = {"token": "accessor_id", "auth_method": "name"}


def _some_name(t: Twins, kind: str = "") -> dict[str, Any]:
    kind = kind or t.pick(*ACL_LISTS)
    return {"kind": f"ACL_KIND_{kind.upper().replace('-', '_')}", "id": t.some_id(f"/v1/acl/{ACL_LISTS[kind]}", ACL_IDS[kind])}


def _some_record(t: Twins) -> dict[str, Any]:
    name = f"r{t.random.randrange(1000)}"
    links = {
        "policies": [{"name": "web"}],
        "service_identities": [{"service": "db"}],
        "node_identities": [{"node": "n1", "datacenter": "dc1"}],
        "templated_policies": [{"template": "builtin/service", "name": "db"}],
    }
    records = {
        "policy": {"name": t.pick("web", name), "rules": t.pick('key "web" { policy = "write" }', 'unknown = "read"')},
        "role": {"name": name, **links},
        "token": links,
        "auth_method": {"name": name, "type": "jwt", "config": json.dumps(JWT_CONFIG)},
        "binding_rule": {"auth_method": "web", "bind_type": "service", "bind_name": name},
    }
    kind, create = t.pick(*records), t.pick(True, False)
    identity = {} if create else {_ID_FIELDS.get(kind, "id"): _some_name(t, kind.replace("_", "-"))["id"]}
    return {"record": {kind: {**records[kind], "description": name, **identity}}, "create": create}


def _set(r: Any) -> Http | None:
    if not (kind := r.record.WhichOneof("record")):
        return None
    record = getattr(r.record, kind)
    body = to_json(record) | (to_json(r, "record", "create") if kind == "token" else {})
    route, name = f"PUT /v1/acl/{kind.replace('_', '-')}", getattr(record, _ID_FIELDS.get(kind, "id"))
    if r.create:
        return Http(route, body=body)
    return Http(route, f"/{name}", body=body) if name else None


def _get(r: Any) -> Http | None:
    kind = word(r, "kind")
    name = f"name/{r.name}" if not r.id and kind in ("policy", "role") else r.id
    return Http(f"GET /v1/acl/{kind}/", name, {"expanded": r.expanded}) if kind in ACL_LISTS else None


def _record(r: Any, body: Any) -> dict[str, Any]:
    return {word(r, "kind").replace("-", "_"): body}


def _got(r: Any, reply: Reply) -> dict[str, Any]:
    default = reply.body.get("AgentACLDefaultPolicy")
    return {"record": _record(r, reply.body), "expansion": default and {**reply.body, "denies_by_default": default == "deny"}}


def _list(r: Any) -> Http | None:
    query = {"policy": r.policy, "role": r.role, "authmethod": r.auth_method, "servicename": r.service}
    return Http("GET /v1/acl/", ACL_LISTS[word(r, "kind")], query) if word(r, "kind") in ACL_LISTS else None


def _listed(r: Any, reply: Reply) -> dict[str, Any]:
    records = sorted(reply.body, key=lambda each: each[ACL_IDS[word(r, "kind")]].lower())  # HTTP lists them in order of creation
    return {"records": [_record(r, each if r.with_secrets else {**each, "SecretID": ""}) for each in records]}


def _explain(r: Any) -> Http | None:
    """HTTP explains a route. Those of keys make exactly one authorization check."""
    if len(r.questions) != 1 or (check := r.questions[0]).resource != "key" or check.access not in ("read", "write"):
        return None
    path = f"/v1/kv/{check.name}{'?recurse' if check.prefix else ''}"
    return Http("PUT /v1/acl/explain", body={"Token": r.token, "Method": "GET" if check.access == "read" else "DELETE", "Path": path})


PAIRS: Final = [
    Pair(
        "AclService/SetAclRecord",
        _set,
        _some_record,
        lambda r, reply: {"record": {r.record.WhichOneof("record"): reply.body}, "warnings": reply.headers.get_all("X-Rostra-Warning")},
        effects=RECORDS,
    ),
    Pair(
        "AclService/CloneAclToken",
        lambda r: Http("PUT /v1/acl/token/", f"{r.accessor_id}/clone", body={"Description": r.description}) if r.accessor_id else None,
        lambda t: {"accessor_id": _some_name(t, "token")["id"]},
        body_as("token"),
        effects=["/v1/acl/tokens"],
    ),
    Pair(
        "AclService/DeleteAclRecord",
        lambda r: Http(f"DELETE /v1/acl/{word(r, 'kind')}/", r.id) if word(r, "kind") in ACL_LISTS else None,
        _some_name,
        effects=RECORDS,
    ),
    Pair(
        "AclService/GetAclRecord",
        _get,
        lambda t: t.pick(_some_name(t), {**_some_name(t, "token"), "expanded": True}, {"kind": t.pick(1, 2), "name": "web"}),
        _got,
    ),
    Pair(
        "AclService/ListAclRecords",
        _list,
        lambda t: {"kind": t.pick(1, 2, 3, 3, 4, 5), "with_secrets": t.pick(True, False)},
        _listed,
        unshown=["AclPolicy.rules", "AclAuthMethod.config"],
    ),
    Pair(
        "AclService/ResolveAclToken",
        lambda r: Http("GET /v1/acl/token/self", query={"token": r.secret_id}) if r.secret_id else None,
        lambda t: {"secret_id": SECRET, "options": {"consistency": 1}},
        lambda r, reply: {"token": {**reply.body, "SecretID": ""}, **({} if r.HasField("options") else {"meta": {}})},
    ),
    Pair(
        "AclService/ExplainAcl",
        _explain,
        lambda t: {
            "token": t.pick("", NARROW, SECRET),
            "questions": [{"resource": "key", "access": t.pick("read", "write"), "name": t.pick("web", "a/1")}],
        },
    ),
    Pair(
        "AclService/LoginAcl",
        lambda r: Http("POST /v1/acl/login", body=to_json(r)),
        lambda t: {"auth_method": "web", "bearer_token": signed()},
        body_as("token"),
        effects=["/v1/acl/tokens"],
    ),
    Pair("AclService/LogoutAcl", lambda r: Http("POST /v1/acl/logout"), effects=["/v1/acl/tokens"]),
    Pair("AclService/BootstrapAcl", lambda r: Http("PUT /v1/acl/bootstrap"), shape=body_as("token"), effects=["/v1/acl/tokens"]),
    Pair(
        "AclService/BootstrapAclWithSecret",
        lambda r: Http("PUT /v1/acl/bootstrap", body={"BootstrapSecret": r.secret_id}) if r.secret_id else None,
        lambda t: {"secret_id": ROOT},
        body_as("token"),
        effects=["/v1/acl/tokens"],
    ),
    Pair("AclService/ListOidcMethods", lambda r: Http("GET /v1/acl/oidc/methods"), shape=body_as("methods")),
    Pair(
        "AclReplicationService/GetAclReplication",
        lambda r: Http("GET /v1/acl/replication"),
        shape=lambda r, reply: {**reply.body, "tokens": reply.body["ReplicationType"] == "tokens"},
    ),
]
