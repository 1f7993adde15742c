"""Servers, members and the agent itself."""

from typing import Any, Final

from ..json_form import to_json, word
from ..records import NARROW
from ..twins import Twins
from ..values import UUID
from ..wire import ROOT, Http, Reply
from .pair import Pair, body_as, if_set

AUTOPILOT: Final = "/v1/operator/autopilot/configuration"


def _some_autopilot(t: Twins) -> dict[str, Any]:
    configuration = {"last_contact_threshold_ms": t.pick(1000, 2500), "max_trailing_logs": 100, "server_stabilization_time_ms": 1000}
    return {"change": {"configuration": configuration, **t.pick({}, {"only_at_index": t.modify_index(AUTOPILOT)})}}


def _autopilot(r: Any, reply: Reply) -> dict[str, Any]:
    servers = [
        {**each, "leader": each["Status"] == "leader", "voter": each["ID"] in reply.body["Voters"]}
        for each in reply.body["Servers"].values()
    ]
    return {**reply.body, "servers": servers, "configuration": reply.more[0]}


def _servers(r: Any, reply: Reply) -> dict[str, Any]:
    members = [
        {**each, "id": {"node_id": each["ID"]}, "node_name": each["Node"], "suffrage": "voter" if each["Voter"] else "learner"}
        for each in reply.body["Servers"]
    ]
    leader = next(each["id"] for each in members if each["Leader"])
    return {"servers": {**reply.body, "configuration": {"members": members}, "leader": leader}}


def _members(r: Any, reply: Reply) -> dict[str, Any]:
    return {"members": [each for each in reply.body if r.name in ("", each["Name"]) and r.status in (0, each["Status"])]}


def _self(r: Any, reply: Reply) -> dict[str, Any]:
    config, settings = reply.body["Config"], reply.body["DebugConfig"]
    addresses = {"advertise_address": settings["AdvertiseAddrLAN"], "advertise_wan_address": settings["AdvertiseAddrWAN"]}
    return {"node": config, "server": config["Server"], "version": config["RostraVersion"], **addresses}


PAIRS: Final = [
    Pair(
        "CatalogService/SetAutopilot",
        lambda r: (
            Http(f"PUT {AUTOPILOT}", query={"cas": if_set(r.change, "only_at_index")}, body=to_json(r.change.configuration))
            if r.change.HasField("configuration")
            else None
        ),
        _some_autopilot,
        effects=[AUTOPILOT],
    ),
    Pair("CatalogService/GetAutopilot", lambda r: Http("GET /v1/operator/autopilot/state", also=[AUTOPILOT]), shape=_autopilot),
    Pair(
        "CatalogService/GetServers",
        lambda r: Http("GET /v1/operator/raft/configuration", query={"stale": not r.from_leader}),
        shape=_servers,
    ),
    Pair(
        "CatalogService/RemoveServer",
        lambda r: Http("DELETE /v1/operator/raft/peer", query={"id": f"{r.id.node_id}/{r.id.store_id}".rstrip("/")}),
        lambda t: {"id": {"node_id": UUID}},
        effects=[],
    ),
    Pair(
        "CatalogService/HandOverLeadership", lambda r: Http("POST /v1/operator/raft/transfer-leader", query={"id": r.node_id}), effects=[]
    ),
    Pair("CatalogService/ListDatacenters", lambda r: Http("GET /v1/catalog/datacenters"), shape=body_as("datacenters")),
    Pair(
        "ConsensusService/GetStatus",
        lambda r: Http("GET /v1/status/peers", also=["/v1/status/leader"]),
        shape=lambda r, reply: {"peers": reply.body, "leadership": {"leader_address": reply.more[0]}},
    ),
    Pair("GossipService/GetStatus", lambda r: Http("GET /v1/agent/self"), shape=_self),
    Pair(
        "GossipService/ListMembers",
        lambda r: Http("GET /v1/agent/members", query={"wan": word(r, "pool") == "wan"}) if max(r.pool, r.status) < 5 else None,
        lambda t: {"pool": t.pick(1, 2)},
        _members,
    ),
    Pair(
        "GossipService/ListCoordinates",
        lambda r: Http("GET /v1/coordinate/datacenters") if word(r, "pool") == "wan" else None,
        lambda t: {"pool": "POOL_WAN"},
        lambda r, reply: {"coordinates": [{**each, "name": f"{each['Node']}.dc1"} for each in reply.body[0]["Coordinates"] if not r.name]},
    ),
    Pair("AgentService/GetSelf", lambda r: Http("GET /v1/agent/self"), shape=_self),
    Pair("AgentService/GetHost", lambda r: Http("GET /v1/agent/host")),
    Pair("NodeService/ListProcesses", lambda r: Http("GET /v1/agent/processes"), shape=body_as("processes")),
    Pair("AgentService/Reload", lambda r: Http("PUT /v1/agent/reload"), effects=["/v1/agent/services"]),
    Pair(
        "AgentService/SetToken",
        lambda r: Http("PUT /v1/agent/token/", r.type, body={"Token": r.secret}),
        lambda t: {"type": "default", "secret": t.pick(NARROW, ROOT)},
        effects=[],
    ),
    Pair(
        "AgentService/ForceLeave",
        lambda r: Http("PUT /v1/agent/force-leave/", r.name, {"prune": r.prune, "wan": r.wan}),
        lambda t: {"name": "guest"},
        effects=[],
    ),
    Pair("AgentService/Join", lambda r: Http("PUT /v1/agent/join/", "".join(r.addresses), {"wan": r.wan}), effects=[], is_scripted=True),
    Pair("AgentService/Leave", lambda r: Http("PUT /v1/agent/leave"), effects=[], is_scripted=True),
]
