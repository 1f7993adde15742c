"""gRPC requests that register services and checks."""

from rostra.v1 import agent_pb2, catalog_pb2


def registration(service_id: str, name: str, *check_ids: str) -> agent_pb2.RegisterServiceRequest:
    checks = [agent_pb2.LocalCheck(check_id=each, definition=catalog_pb2.CheckDefinition(ttl_ms=10_000)) for each in check_ids]
    return agent_pb2.RegisterServiceRequest(service=catalog_pb2.Service(id=service_id, name=name), checks=checks)


def check(check_id: str, service_id: str = "") -> agent_pb2.RegisterCheckRequest:
    definition = catalog_pb2.CheckDefinition(ttl_ms=10_000)
    return agent_pb2.RegisterCheckRequest(
        check=agent_pb2.LocalCheck(check_id=check_id, name=check_id, service_id=service_id, definition=definition)
    )
