"""The agent's own services and checks, and events."""

import uuid
from typing import Any, Final

from ..json_form import to_json
from ..twins import NODE, Twins
from ..wire import Http, Reply
from .catalog import some_service
from .pair import Pair, body_as

LOCAL: Final = ("/v1/agent/services", "/v1/agent/checks", f"/v1/health/node/{NODE}")
_INDEXES: Final = ("Service.create_index", "Service.modify_index")
_TARGETS: Final = [
    f"CheckDefinition.{name}"
    for name in ("http", "tcp", "udp", "grpc", "h2ping", "h2ping_plaintext", "args", "docker_container_id", "os_service")
]
"""An agent would connect to these, or run them. They are varied in the catalog, which only stores them."""


def _some_check(t: Twins) -> dict[str, Any]:
    return {"name": t.pick("c1", "c3"), "status": t.pick(0, 1, 2), "definition": {"ttl_ms": 3_600_000}}


def _check(check: Any) -> dict[str, Any]:
    return to_json(check, "definition") | to_json(check.definition)


def _register_service(r: Any) -> Http:
    body = {**to_json(r.service, "name"), "Name": r.service.name, "Checks": [_check(each) for each in r.checks], "Token": r.token}
    return Http("PUT /v1/agent/service/register", query={"replace-existing-checks": r.replace_existing_checks}, body=body)


def _some_maintenance(t: Twins) -> dict[str, Any]:
    return {"service_id": t.pick("", "web"), "enable": t.pick(True, False)}


def _maintenance(r: Any) -> dict[str, Any]:
    return {"enable": r.enable or "false", "reason": r.reason}


def _services(r: Any, reply: Reply) -> dict[str, Any]:
    return {
        "services": [each for each in reply.body.values() if r.service_id in ("", each["ID"]) and r.service_name in ("", each["Service"])]
    }


def _checks(r: Any, reply: Reply) -> dict[str, Any]:
    return {"checks": [each for each in reply.body.values() if not r.concerning or each["ServiceID"] in ("", *r.concerning)]}


def _fire(r: Any) -> Http:
    event = r.event
    return Http(
        "PUT /v1/event/fire/",
        event.name,
        {"node": event.node_filter, "service": event.service_filter, "tag": event.tag_filter},
        event.payload,
    )


PAIRS: Final = [
    Pair(
        "AgentService/RegisterService",
        _register_service,
        lambda t: {"service": some_service(t), "checks": [_some_check(t)]},
        effects=LOCAL,
        fixed=_TARGETS,
    ),
    Pair(
        "AgentService/DeregisterService",
        lambda r: Http("PUT /v1/agent/service/deregister/", r.service_id),
        lambda t: {"service_id": t.pick("web", "db")},
        effects=LOCAL,
    ),
    Pair(
        "AgentService/RegisterCheck",
        lambda r: Http("PUT /v1/agent/check/register", body={**_check(r.check), "Token": r.token}),
        lambda t: {"check": _some_check(t)},
        effects=LOCAL,
        fixed=_TARGETS,
    ),
    Pair(
        "AgentService/DeregisterCheck",
        lambda r: Http("PUT /v1/agent/check/deregister/", r.check_id),
        lambda t: {"check_id": t.pick("c2", "c3")},
        effects=LOCAL,
    ),
    Pair(
        "AgentService/UpdateTtl",
        lambda r: Http("PUT /v1/agent/check/update/", r.check_id, body=to_json(r, "check_id")),
        lambda t: {"check_id": t.pick("c1", "c2"), "status": t.pick(1, 2, 3)},
        effects=LOCAL,
    ),
    Pair(
        "AgentService/SetMaintenance",
        lambda r: Http(
            "PUT /v1/agent/service/maintenance/" if r.service_id else "PUT /v1/agent/maintenance", r.service_id, _maintenance(r)
        ),
        _some_maintenance,
        effects=LOCAL,
    ),
    Pair(
        "MaintenanceService/OrderMaintenance",
        lambda r: Http("PUT /v1/catalog/maintenance/", r.node, {**_maintenance(r), "service": r.service_id}),
        lambda t: {"node": NODE, **_some_maintenance(t)},
        effects=LOCAL,
    ),
    Pair("AgentService/ListLocalServices", lambda r: Http("GET /v1/agent/services"), shape=_services, unshown=_INDEXES),
    Pair("AgentService/ListLocalChecks", lambda r: Http("GET /v1/agent/checks"), shape=_checks, unshown=["Check.definition"]),
    Pair(
        "AgentService/ListRefusedEntries",
        lambda r: Http("GET /v1/agent/refused", query={"service": r.service_name}),
        shape=body_as("entries"),
    ),
    Pair(
        "AgentService/WaitForLocalService",
        lambda r: Http("GET /v1/agent/service/", r.known.id, {"wait": r.timeout_ms and f"{r.timeout_ms}ms"}),
        lambda t: {"known": {"id": t.pick("web", "db")}},
        body_as("service"),
        unshown=_INDEXES,
        fixed=["WaitForLocalServiceRequest.known"],
    ),
    Pair(
        "CatalogService/FireEvent",
        _fire,
        lambda t: {"event": {"id": str(uuid.uuid4()), "name": t.pick("web", "db"), "payload": t.random.randbytes(4)}},
        lambda r, reply: {},
        effects=["/v1/event/list"],
    ),
    Pair(
        "EventService/WatchEvents",
        lambda r: Http("GET /v1/event/list", query={"name": r.name}),
        lambda t: {"name": t.pick("", "web")},
        body_as("events"),
    ),
]
