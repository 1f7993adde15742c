"""The conversions of the consensus client."""

from rostra.common.role_clients.consensus import configuration_from_proto, configuration_to_proto
from rostra.v1 import consensus_pb2, raft_pb2


def test_a_forwarded_configuration_keeps_the_cluster_level() -> None:
    response = consensus_pb2.GetConfigurationResponse(configuration=raft_pb2.Configuration(level=7))
    assert configuration_to_proto(configuration_from_proto(response)).configuration.level == 7
