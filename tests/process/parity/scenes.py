"""Calls that need a fixed order, and the streams that have no read to be compared with."""

import re
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Any, Final

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc

from rostra.envoy.v3.discovery_pb2 import DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS
from tests.support.waiting import eventually

from ..access.grpc_calls import LIMIT_S, kept_open
from ..harness.deployment import HOST
from .comparison import Comparison
from .contract import METHODS, request_of
from .differences import DIFFERENCES
from .exclusions import XDS
from .pairs import PAIRS
from .records import NARROW, reset_acl, reset_agent, reset_data
from .watchers import Watcher
from .wire import ROOT, Agent, Http

HELLO: Final = {"hello": {"protocol_min": 1, "protocol_max": 1}}


def _read_until(stream: Iterator[Any], pattern: str) -> None:
    assert any(re.search(pattern, str(message)) for message in stream), pattern


@contextmanager
def _wakes(comparison: Comparison, method: str, *requests: dict[str, Any], first: str, then: str) -> Generator[None]:
    """Reads a stream up to the pattern ``first``. After the block, it must send a message with the pattern ``then``."""
    agent, messages = comparison.twins.first, [request_of(method, each) for each in requests]
    stub = agent.stub(method, "stream_stream")
    if METHODS[method].client_streaming:
        opened = kept_open(stub, *messages, metadata=agent.metadata())
    else:
        opened = kept_open(lambda _, **options: stub(iter(messages), **options), metadata=agent.metadata())
    with opened as stream:
        if first:
            _read_until(stream, first)
        yield
        _read_until(stream, then)
    comparison.ledger.woken.add(method)


def streams(comparison: Comparison) -> None:
    twins = comparison.twins
    reset_data(twins)
    subscribe = {"subscribe": {"subscription": 1, "topic": {"kind": "TOPIC_KIND_KEYS"}}}
    with _wakes(comparison, "CatalogStreamService/Watch", HELLO, subscribe, first="web", then="news"):
        twins.write("PUT /v1/kv/news")
    with _wakes(comparison, "GossipService/WatchUserEvents", HELLO, first="hello", then="news"):
        twins.write("PUT /v1/event/fire/news")
    with _wakes(comparison, "AclReplicationService/WatchAclRecords", {}, first="complete", then="news"):
        twins.write("PUT /v1/acl/policy", {"Name": "news"})
    with _wakes(comparison, "SessionService/Elect", {"key": b"a/1", "session": {"node": "n1"}}, first="leader_value", then="leads: true"):
        twins.write(f"PUT /v1/session/destroy/{twins.first.get('/v1/kv/a/1')[0]['Session']}")

    discover = twins.first.channel.stream_stream(f"/{XDS}", DiscoveryRequest.SerializeToString, DiscoveryResponse.FromString)
    with kept_open(discover, DiscoveryRequest(type_url=ENDPOINTS, resource_names=["web"]), metadata=twins.first.metadata()) as stream:
        next(stream)
        twins.write("PUT /v1/catalog/register", {"Node": "n1", "Address": "127.0.0.77"})
        _read_until(stream, "127.0.0.77")
    comparison.ledger.woken.add(XDS)


def unrun_checks(comparison: Comparison) -> None:
    method, twins = "ConsoleService/CountUnrunChecks", comparison.twins
    virtual = {"ID": "c17215a4-1327-5dbd-a32c-1d6919c53319", "Node": "agentless-10-7-7-8", "Address": "10.7.7.8"}
    with closing(Watcher(twins.first, method, request_of(method, {}), None)) as watcher:
        twins.write("PUT /v1/catalog/register", {**virtual, "NodeMeta": {"rostra-agentless": "true"}, "Service": {"Service": "app"}})
        assert watcher.catch_up()
        twins.write("PUT /v1/session/create", {"Node": virtual["Node"], "NodeChecks": []})
        assert watcher.catch_up()
    comparison.ledger.woken.add(method)


def tokens(comparison: Comparison) -> None:
    twins = comparison.twins
    reset_acl(twins)
    login = comparison.must("AclService/LoginAcl", **PAIRS["AclService/LoginAcl"].draw(twins))
    comparison.must("AclService/LogoutAcl", token=login.token.secret_id)

    comparison.must("AgentService/SetToken", type="default", secret=NARROW)
    comparison.must("KeyValueService/PutKey", token="", key=b"a/default")


def refused_entries(comparison: Comparison) -> None:
    """A service whose token loses its permissions cannot be synced again."""
    twins = comparison.twins
    token = twins.write("PUT /v1/acl/token", {"ServiceIdentities": [{"ServiceName": "orphan"}]})
    check = {"check_id": "beat", "definition": {"ttl_ms": 3_600_000}}
    comparison.must("AgentService/RegisterService", token=token["SecretID"], service={"name": "orphan"}, checks=[check])
    twins.write(f"PUT /v1/acl/token/{token['AccessorID']}", {})
    comparison.must("AgentService/SetToken", type="agent", secret=NARROW)
    twins.write("PUT /v1/agent/check/pass/beat")
    eventually(lambda: twins.first.get("/v1/agent/refused"), LIMIT_S)
    comparison.must("AgentService/ListRefusedEntries")
    comparison.must("AgentService/SetToken", type="agent", secret=ROOT)


def known_differences(comparison: Comparison) -> None:
    twins = comparison.twins
    reset_data(twins)
    reset_agent(twins)
    for difference in DIFFERENCES:
        pair = PAIRS[difference.method]
        if difference.http:
            pair = replace(pair, http=lambda _, http=difference.http: http)
        response, reply = comparison.both_ways(pair, request_of(pair.method, difference.example), difference.token)
        first, second = ([agent.get(path) for path in pair.effects or ()] for agent in (twins.first, twins.second))
        by_grpc = response.code().name if isinstance(response, grpc.RpcError) else f"OK {response} {first}"
        assert re.match(difference.by_grpc, by_grpc, re.DOTALL), (difference.row, by_grpc)
        assert re.match(difference.by_http, f"{reply.status} {reply.text} {second}", re.DOTALL), (difference.row, reply.status, reply.text)


def snapshots(comparison: Comparison) -> None:
    twins, first = comparison.twins, comparison.twins.first
    save, restore = "SnapshotService/SaveSnapshot", "SnapshotService/RestoreSnapshot"
    reset_data(twins)
    before, _ = twins.state("/v1/kv/web")
    parts = list(first.stub(save, "unary_stream")(request_of(save, {}), metadata=first.metadata(), timeout=LIMIT_S))
    archive = twins.second.send(Http("GET /v1/snapshot")).content
    twins.write("PUT /v1/kv/web", b"later")

    requests = [request_of(restore, {"header": {}}), *(request_of(restore, {"data": part.data}) for part in parts if part.data)]
    _read_until(first.stub(restore, "stream_stream")(iter(requests), metadata=first.metadata(), timeout=LIMIT_S), "restored")
    assert twins.second.send(Http("PUT /v1/snapshot", body=archive)).status == 200
    assert twins.state("/v1/kv/web") == (before, before)


def _address(comparison: Comparison, port: str, agents: tuple[Agent, Agent]) -> str:
    first, second = (f"{HOST}:{getattr(agent.deployment.ports, port)}" for agent in agents)
    comparison.twins.equate(first, second)
    return first


def _wait_for_members(servers: Comparison, statuses: dict[str, int]) -> None:
    for agent in (servers.twins.first, servers.twins.second):
        eventually(lambda agent=agent: {each["Name"]: each["Status"] for each in agent.get("/v1/agent/members")} == statuses, LIMIT_S)


def join(servers: Comparison, clients: Comparison) -> None:
    address = _address(servers, "serf_lan", (clients.twins.first, clients.twins.second))
    health = health_pb2_grpc.HealthStub(clients.twins.first.channel).Watch(
        health_pb2.HealthCheckRequest(service="rostra.v1.CatalogService"), timeout=LIMIT_S
    )
    _read_until(health, "NOT_SERVING")
    with (
        _wakes(servers, "AgentService/StreamLogs", {}, first="", then="guest"),
        _wakes(servers, "GossipService/WatchMembers", HELLO, first="snapshot", then="guest"),
        _wakes(clients, "ConsensusService/WatchLeadership", HELLO, first="leadership", then='leader: "twin"'),
    ):
        servers.must("AgentService/Join", addresses=[_address(servers, "serf_wan", (servers.twins.first, servers.twins.second))], wan=True)
        servers.must("AgentService/Join", addresses=[address])
    _read_until(health, " SERVING")
    health.cancel()
    servers.ledger.woken.add("grpc.health.v1.Health/Watch")
    _wait_for_members(servers, {"twin": 1, "guest": 1})


def default_node_of_a_session(clients: Comparison) -> None:
    agent, method = clients.twins.first, "SessionService/CreateSession"
    by_grpc, by_http = agent.call(method, request_of(method, {})).id, agent.send(Http("PUT /v1/session/create")).body["ID"]
    assert [agent.get(f"/v1/session/info/{each}")[0]["Node"] for each in (by_grpc, by_http)] == ["twin", "guest"]


def leave(servers: Comparison, clients: Comparison) -> None:
    clients.must("AgentService/Leave")
    _wait_for_members(servers, {"twin": 1, "guest": 3})
    servers.must("GossipService/ListMembers", status="MEMBER_STATUS_LEFT")
    servers.must("AgentService/ForceLeave", name="guest", prune=True)
    _wait_for_members(servers, {"twin": 1})


def links_and_secrets(comparison: Comparison) -> None:
    """Each twin links to the other."""
    twins = comparison.twins
    others = (twins.second, twins.first)
    invitations = [agent.send(Http("PUT /v1/links/inbound/reader", body={"Policies": ["web"]})).body["Invitation"] for agent in others]
    twins.equate(*invitations)
    comparison.must("LinkService/AddLink", invitation=invitations[0], name="other", servers=[HOST])
    comparison.must("LinkService/ListLinks")
    comparison.must("LinkService/RemoveLink", name="other")
    admitted = comparison.must("AclService/ListAdmittedNodes").nodes
    comparison.must("AclService/RemoveAdmittedNode", name=next(each.name for each in admitted if each.is_link))
    comparison.must("SecretsService/BeginSecretChange", kind="SECRET_KIND_AUTHORITY")
