"""Port 8502 on a server, a client, a split server and a gateway replica: all its methods, alternatives and error reasons."""

import re
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.descriptor_pool import DescriptorPool
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

from rostra.common.listener.who_may_call import ROWS, ListenerKind, offered
from rostra.standard.status_pb2 import ErrorInfo
from rostra.v1 import catalog_pb2, consensus_pb2, dns_pb2, gossip_pb2, keys_pb2
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub
from rostra.v1.consensus_pb2_grpc import ConsensusServiceStub
from rostra.v1.dns_pb2_grpc import DnsServiceStub
from rostra.v1.gossip_pb2_grpc import GossipServiceStub
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from tests.support.ports import Ports
from tests.support.waiting import eventually

from .harness.deployment import HOST, TRUSTING, Deployment, dev_agent, six_processes
from .harness.replicas import Replica

pytestmark = [pytest.mark.ci, pytest.mark.process]

LIMIT_S = 60.0
ROOT = "secret of the management token"
TOKENS = f'tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}" }}'
ACL = f'-hcl=acl {{ enabled = true default_policy = "deny" {TOKENS} }}'
AS_ROOT: dict[str, Any] = {"metadata": [("x-consul-token", ROOT)], "timeout": LIMIT_S}
CONSENSUS = "rostra.v1.ConsensusService"
WITHOUT_TOKEN = ("Leave", "StreamLogs", "WatchUserEvents", "WatchEvents")
"""With a valid token, these would stop the agent or stay silent."""
REQUEST_ERRORS = {"INVALID_ARGUMENT", "NOT_FOUND", "FAILED_PRECONDITION", "PERMISSION_DENIED", "TOKEN_NOT_FOUND"}


def client_agent(directory: Path, *flags: str) -> Deployment:
    ports = Ports.free()
    command = ["agent", "-node=client", f"-bind={HOST}", f"-data-dir={directory}/data", *ports.flags(), *flags]
    return Deployment(directory, "client", ports, {"agent": command})


@pytest.fixture(scope="module")
def forms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Deployment]]:
    directory = tmp_path_factory.mktemp("api")
    server = dev_agent(directory / "server", ACL, TRUSTING)
    nodes = {
        "server": server,
        "client": client_agent(directory / "client", ACL, f"-retry-join={HOST}:{server.ports.serf_lan}"),
        "split": six_processes(directory / "split", ACL),
        "replica": Replica(directory / "replica", [server], ACL, roles="gateway"),
    }
    with ExitStack() as stack:
        for node in nodes.values():
            stack.callback(node.stop)
            node.api.act_for(ROOT)
            node.start()
        yield nodes


@pytest.fixture(params=["server", "client", "split", "replica"])
def form(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def channel(forms: dict[str, Deployment], form: str) -> Iterator[grpc.Channel]:
    with grpc.insecure_channel(forms[form].grpc_address) as channel:
        yield channel
    assert "Traceback" not in forms[form].output


def outcome(call: Callable[[], object]) -> tuple[str, str]:
    """Returns the reason and the message of the error, or "OK"."""
    try:
        call()
    except grpc.RpcError as error:
        return ErrorInfo.FromString(dict(error.trailing_metadata()).get("google.rpc.errorinfo-bin", b"")).reason, error.details()
    return "OK", ""


def call_empty(channel: grpc.Channel, path: str, token: str = ROOT) -> tuple[str, str]:
    """Sends one empty request to a method of any kind, and waits for the first response."""
    call = channel.stream_stream(path)(iter([b""]), metadata=[("x-consul-token", token)], timeout=LIMIT_S)
    try:
        return outcome(lambda: next(call, None))
    finally:
        call.cancel()


def reflected(channel: grpc.Channel) -> set[str]:
    database = ProtoReflectionDescriptorDatabase(channel)
    services = map(DescriptorPool(database).FindServiceByName, [*database.get_services(), CONSENSUS])
    return {f"/{service.full_name}/{method.name}" for service in services for method in service.methods}


def test_gossip_consensus_catalog_and_dns_respond(forms: dict[str, Deployment], form: str, channel: grpc.Channel) -> None:
    server = forms["split" if form == "split" else "server"]
    address = f"{HOST}:{server.ports.server}"
    members = GossipServiceStub(channel).ListMembers(gossip_pb2.ListMembersRequest(), **AS_ROOT).members
    nodes = CatalogServiceStub(channel).ListNodes(catalog_pb2.ListNodesRequest(), **AS_ROOT).nodes
    assert server.node in {each.name for each in members} & {each.name for each in nodes}
    assert HOST in str(DnsServiceStub(channel).Query(dns_pb2.QueryRequest(name=f"{server.node}.node.consul", type="A"), timeout=LIMIT_S))

    leadership = consensus_pb2.Leadership(leader=server.node, leader_address=address, is_leader=forms[form] is server)
    expected = consensus_pb2.ConsensusServiceGetStatusResponse(leadership=leadership, peers=[address])
    status = partial(ConsensusServiceStub(channel).GetStatus, timeout=LIMIT_S)
    eventually(lambda: status(consensus_pb2.ConsensusServiceGetStatusRequest()) == expected, LIMIT_S, "it has no internal fields")
    assert outcome(lambda: status(consensus_pb2.ConsensusServiceGetStatusRequest(ticket_for="a")))[0] == "INVALID_ARGUMENT"

    check = partial(health_pb2_grpc.HealthStub(channel).Check, timeout=LIMIT_S)
    requests = [health_pb2.HealthCheckRequest(service=f"rostra.v1.{name}Service") for name in ("Gossip", "Consensus", "Catalog", "Dns")]
    eventually(lambda: all(check(each).status == health_pb2.HealthCheckResponse.SERVING for each in requests), LIMIT_S)


def test_every_reflected_method_is_served_or_names_its_alternative(form: str, channel: grpc.Channel) -> None:
    paths = reflected(channel)
    assert paths == {path for path in offered(ListenerKind.GRPC_PORT) if not path.startswith("/envoy.")}
    failures = []
    for path in sorted(paths):
        reason, message = call_empty(channel, path, "unknown" if path.rpartition("/")[2] in WITHOUT_TOKEN else ROOT)
        needs_agent = form == "replica" and reason == "UNIMPLEMENTED" and "send this request to an agent" in message
        if reason != "OK" and reason not in REQUEST_ERRORS and not needs_agent:
            failures.append(f"{path}: {reason}: {message}")
    assert not failures, "\n".join(failures)


def test_internal_methods_of_public_services_name_an_alternative_that_exists(channel: grpc.Channel) -> None:
    public = reflected(channel)
    services = {path.split("/")[1] for path in public}
    for path in ROWS.keys() - offered(ListenerKind.GRPC_PORT).keys():
        reason, message = call_empty(channel, path)
        assert reason == "METHOD_NOT_FOUND", path
        assert ": use " in message or path.split("/")[1] not in services, path
        assert {f"/rostra.v1.{service}/{method}" for service, method in re.findall(r"(\w+Service)\.(\w+)", message)} <= public
    joined = outcome(lambda: GossipServiceStub(channel).Join(gossip_pb2.JoinRequest(), **AS_ROOT))
    assert joined == ("METHOD_NOT_FOUND", "Method not found! This method is internal: use AgentService.Join")
    assert call_empty(channel, "/no.Such/Method") == ("METHOD_NOT_FOUND", "Method not found!")


def test_reasons_are_the_same_after_forwarding(channel: grpc.Channel) -> None:
    keys = KeyValueServiceStub(channel)
    for token, reason in (("", "PERMISSION_DENIED"), ("unknown", "TOKEN_NOT_FOUND")):
        options: dict[str, Any] = {"metadata": [("x-consul-token", token)], "timeout": LIMIT_S}
        assert outcome(partial(keys.PutKey, keys_pb2.PutKeyRequest(key=b"a"), **options))[0] == reason
        assert outcome(partial(next, keys.WatchKeys(keys_pb2.WatchKeysRequest(key=b"a"), **options)))[0] == reason
    elsewhere = keys_pb2.PutKeyRequest(header={"datacenter": "nowhere"}, key=b"a")
    assert outcome(lambda: keys.PutKey(elsewhere, **AS_ROOT))[0] == "NO_PATH_TO_DATACENTER"


def test_a_resumed_key_watch_reports_progress(channel: grpc.Channel) -> None:
    watch = partial(KeyValueServiceStub(channel).WatchKeys, **AS_ROOT)
    position = next(watch(keys_pb2.WatchKeysRequest(key=b"quiet"))).position
    resumed = watch(keys_pb2.WatchKeysRequest(key=b"quiet", after=position, progress_interval_ms=1000))
    assert next(resumed) == keys_pb2.WatchKeysResponse(progress=True, position=position)


def test_a_client_reports_when_it_finds_and_loses_its_leader(tmp_path: Path) -> None:
    server, client = dev_agent(tmp_path / "server"), client_agent(tmp_path / "client", '-hcl=performance { rpc_hold_timeout = "1s" }')
    with ExitStack() as stack, grpc.insecure_channel(client.grpc_address) as channel:
        stack.callback(server.stop)
        stack.callback(client.stop)
        client.start_one("agent")
        server.start()
        client.wait_until_live("agent")
        watch = ConsensusServiceStub(channel).WatchLeadership(consensus_pb2.WatchLeadershipRequest(), timeout=120, wait_for_ready=True)
        assert next(watch).hello.node.name == "client"
        assert next(watch).leadership.leader == ""
        assert call_empty(channel, "/rostra.v1.CatalogService/ListNodes")[0] == "NO_SERVERS"
        eventually(lambda: client.api.put(f"/v1/agent/join/{HOST}:{server.ports.serf_lan}").is_success, LIMIT_S)
        assert next(watch).leadership.leader == server.node
        server.only.send(signal.SIGKILL)
        assert next(watch).leadership.leader == ""
