"""Nodes, services, checks and coordinates."""

import base64
from typing import Any, Final

import dns.message

from ..json_form import to_json, word
from ..twins import Twins
from ..wire import Http
from .pair import Pair, body_as

CATALOG: Final = ("/v1/catalog/nodes", "/v1/catalog/node/n1", "/v1/catalog/node/n2", "/v1/health/state/any", "/v1/session/list")


def some_node(t: Twins) -> dict[str, Any]:
    return {"name": t.pick("n1", "n2"), "address": t.pick("127.0.0.8", "127.0.0.9"), "meta": {"rack": t.pick("n1", "n2")}}


def some_service(t: Twins) -> dict[str, Any]:
    return {"name": t.pick("web", "web", "db"), "port": t.pick(80, 81), "tags": t.pick(["a"], ["b", "a"], [])}


def some_check(t: Twins) -> dict[str, Any]:
    return {"name": t.pick("c1", "c2", "c3"), "status": t.pick(1, 1, 2, 3), "output": t.pick("up", "down")}


def _some_registration(t: Twins) -> dict[str, Any]:
    service = some_service(t)
    check = {**some_check(t), "service_id": t.pick("", service["name"])}
    return {"registration": {"node": some_node(t), "service": service, "checks": [check], "skip_node_update": t.pick(False, False, True)}}


def _some_meta(t: Twins) -> dict[str, Any]:
    return {"node_meta": t.pick({}, {"rack": "n1"})}


def _some_instances(t: Twins) -> dict[str, Any]:
    return {"service": t.pick("web", "web", "db"), "passing_only": t.pick(False, True), "tags": t.pick([], [], ["a"]), **_some_meta(t)}


def _instances(r: Any) -> Http:
    return Http("GET /v1/health/service/", r.service, {"tag": list(r.tags), "passing": r.passing_only})


def _checks(r: Any) -> Http:
    if r.HasField("state"):
        return Http("GET /v1/health/state/", word(r, "state") or "any")
    return Http("GET /v1/health/node/", r.node) if r.HasField("node") else Http("GET /v1/health/checks/", r.service)


PAIRS: Final = [
    Pair(
        "CatalogService/Register",
        lambda r: Http("PUT /v1/catalog/register", body=to_json(r.registration, "node") | to_json(r.registration.node)),
        _some_registration,
        effects=CATALOG,
    ),
    Pair(
        "CatalogService/Deregister",
        lambda r: Http("PUT /v1/catalog/deregister", body=to_json(r.deregistration)),
        lambda t: {
            "deregistration": {"node": t.pick("n1", "n2"), **t.pick({}, {"service_id": "web"}, {"check_id": "c1"}, {"check_id": "c2"})}
        },
        effects=CATALOG,
    ),
    Pair("CatalogService/ListNodes", lambda r: Http("GET /v1/catalog/nodes"), _some_meta, body_as("nodes")),
    Pair(
        "CatalogService/ListServices",
        lambda r: Http("GET /v1/catalog/services"),
        _some_meta,
        lambda r, reply: {"services": [{"name": name, "tags": tags} for name, tags in sorted(reply.body.items())]},
        unshown=["ReadMeta.index"],
    ),
    Pair("CatalogService/ListServiceInstances", _instances, _some_instances, body_as("instances")),
    Pair("CatalogService/WatchServiceInstances", _instances, _some_instances, body_as("instances")),
    Pair(
        "CatalogService/ListNodeServices",
        lambda r: Http("GET /v1/catalog/node-services/", r.node),
        lambda t: {"node": t.pick("n1", "n2", "n3")},
        lambda r, reply: reply.body or {"node": None, "services": []},
    ),
    Pair(
        "CatalogService/ListChecks",
        _checks,
        lambda t: t.pick({"node": "n1"}, {"service": "web", **_some_meta(t)}, {"state": t.pick(0, 1, 2, 3), **_some_meta(t)}),
        body_as("checks"),
        unshown=["ReadMeta.index"],
    ),
    Pair(
        "CatalogService/ListInventory",
        lambda r: Http("GET /v1/internal/ui/services"),
        shape=lambda r, reply: {"services": reply.body, "hides": "X-Consul-Results-Filtered-By-ACLs" in reply.headers},
        unshown=["ReadMeta.may_hide"],
    ),
    Pair("CatalogService/GetUsage", lambda r: Http("GET /v1/operator/usage"), shape=lambda r, reply: reply.body["Usage"]["dc1"]),
    Pair(
        "CatalogService/UpdateCoordinate",
        lambda r: Http("PUT /v1/coordinate/update", body=to_json(r.update)),
        lambda t: {"update": {"node": "n1", "coordinate": {"vec": [t.random.random()] * 8, "error": 1, "height": 0.01}}},
        effects=["/v1/coordinate/node/n1", "/v1/coordinate/node/n2"],
    ),
    Pair("CatalogService/ListNodeCoordinates", lambda r: Http("GET /v1/coordinate/nodes"), shape=body_as("coordinates")),
    Pair(
        "DnsService/Query",
        lambda r: Http("GET /dns-query", query={"dns": [base64.urlsafe_b64encode(r.message)]}),
        lambda t: {
            "message": dns.message.make_query(
                t.pick("n1.node.consul", "n2.node.consul", "none.service.consul"), t.pick("A", "TXT"), id=1
            ).to_wire()
        },
        lambda r, reply: {"message": reply.content, "ttl_s": int(reply.headers["Cache-Control"].removeprefix("max-age="))},
        fixed=["RequestHeader.datacenter"],
    ),
]
