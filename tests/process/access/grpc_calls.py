"""gRPC calls that report whether a port accepted them."""

import queue
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import grpc

from rostra.envoy.v3.discovery_pb2 import ClusterLoadAssignment, DiscoveryRequest, DiscoveryResponse
from rostra.xds.resources import ENDPOINTS, METHOD, SERVICE

CONSENSUS, GOSSIP = "/rostra.v1.ConsensusService/", "/rostra.v1.GossipService/"
REFUSED: Final = "PERMISSION_DENIED"
type Certificate = tuple[Path, Path, Path]
"""The files of the authority, the certificate and its key."""
LIMIT_S = 30.0


@contextmanager
def kept_open(method: Any, *requests: Any, **options: Any) -> Generator[Any]:
    """A stream whose client sends these requests, and does not close its side."""
    outbox: queue.SimpleQueue[Any] = queue.SimpleQueue()
    for request in requests:
        outbox.put(request)
    call = method(iter(outbox.get, None), timeout=LIMIT_S, **options)
    try:
        yield call
    finally:
        call.cancel()
        outbox.put(None)


def discovery(channel: grpc.Channel, name: str) -> Any:
    method = channel.stream_stream(f"/{SERVICE}/{METHOD}", DiscoveryRequest.SerializeToString, DiscoveryResponse.FromString)
    return kept_open(method, DiscoveryRequest(type_url=ENDPOINTS, resource_names=[name]))


def found(response: DiscoveryResponse) -> list[str] | str:
    """The addresses, or the refusal."""
    if response.resource_errors:
        assert not response.resources
        return response.resource_errors[0].error_detail.message
    localities = ClusterLoadAssignment.FromString(response.resources[0].value).endpoints
    return [each.endpoint.address.socket_address.address for locality in localities for each in locality.lb_endpoints]


def call(address: str, path: str, request: Any = None, *, token: str = "", certificate: Certificate | None = None) -> str:
    """The name of the status after the first response. On the wire, all kinds of methods are streams."""
    if certificate is None:
        channel = grpc.insecure_channel(address)
    else:
        authority, chain, key = (file.read_bytes() for file in certificate)
        options = [("grpc.ssl_target_name_override", "localhost")]
        channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(authority, key, chain), options)
    with channel:
        data = request.SerializeToString() if request is not None else b""
        try:
            next(channel.unary_stream(path)(data, metadata=[("x-consul-token", token)], timeout=20))
        except grpc.RpcError as error:
            return str(error.code().name)
        return "OK"
