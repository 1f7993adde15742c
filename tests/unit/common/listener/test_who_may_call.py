"""The table of who may call each method, compared with the contracts."""

import importlib
import pkgutil

from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection_pb2

import rostra.v1
from rostra.common.listener.who_may_call import ROWS, Anybody, ListenerKind, Only, offered
from rostra.xds.resources import METHOD, SERVICE


def test_every_method_of_every_contract_has_a_row_and_every_row_a_method() -> None:
    names = [each.name for each in pkgutil.iter_modules(rostra.v1.__path__) if each.name.endswith("_pb2")]
    contracts = [health_pb2, reflection_pb2, *(importlib.import_module(f"rostra.v1.{name}") for name in names)]
    services = [service for contract in contracts for service in contract.DESCRIPTOR.services_by_name.values()]
    paths = {f"/{service.full_name}/{method.name}" for service in services for method in service.methods}
    assert ROWS.keys() == paths | {f"/{SERVICE}/{METHOD}", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"}


def test_health_and_reflection_are_open_because_every_listener_serves_them_itself() -> None:
    own = [who for path, row in ROWS.items() if path.startswith("/grpc.") and not path.endswith("/List") for who in row[:3]]
    assert len(own) == 12
    assert all(isinstance(who, Anybody) for who in own)


def test_the_listener_judges_all_that_raft_and_consensus_offer_because_they_know_no_tokens() -> None:
    of_log = ("/rostra.v1.RaftService/", "/rostra.v1.ConsensusService/")
    to_role = (ListenerKind.SERVER_PORT, ListenerKind.ROLE_PORT)  # at the gRPC port, the gateway responds
    unjudged = {path for each in to_role for path, who in offered(each).items() if path.startswith(of_log) and not isinstance(who, Only)}
    assert unjudged == {"/rostra.v1.ConsensusService/GetStatus"}
    public = {path.rpartition("/")[2] for path in offered(ListenerKind.GRPC_PORT) if path.startswith(of_log)}
    assert public == {"GetStatus", "WatchLeadership"}


def test_the_role_listener_judges_all_of_gossip_because_it_knows_no_tokens() -> None:
    assert all(
        isinstance(who, Only) for path, who in offered(ListenerKind.ROLE_PORT).items() if path.startswith("/rostra.v1.GossipService/")
    )
