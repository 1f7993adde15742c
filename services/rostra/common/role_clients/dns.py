"""Client of ``DnsService``: sends queries in DNS wire format, and explains why answers omit an instance."""

from collections.abc import Iterable
from typing import NamedTuple

from grpc import aio

from rostra.common.role_clients.calls import request_header, response_of
from rostra.v1 import dns_pb2, dns_pb2_grpc

DEFAULT_TIMEOUT_S = 5.0


class DnsAnswer(NamedTuple):
    """A DNS message, and the number of seconds for which it may be cached."""

    message: bytes
    ttl_s: int


class DnsClient:
    """Sends DNS queries over gRPC. ``channel`` is a gRPC channel or an in-process channel."""

    def __init__(self, channel: aio.Channel) -> None:
        self._stub = dns_pb2_grpc.DnsServiceStub(channel)

    async def query(self, message: bytes, *, over_udp: bool = False, timeout_s: float = DEFAULT_TIMEOUT_S) -> bytes:
        """Returns the response to a DNS message, both in wire format. With ``over_udp``, the response is truncated to the size for UDP.
        Raises ``BadRequest`` if the bytes are not a DNS query."""
        transport = dns_pb2.DNS_TRANSPORT_UDP if over_udp else dns_pb2.DNS_TRANSPORT_TCP
        return (await self._query(dns_pb2.QueryRequest(message=message, transport=transport), timeout_s)).message

    async def query_for(self, message: bytes, client: str, *, timeout_s: float = DEFAULT_TIMEOUT_S) -> DnsAnswer:
        """Returns the untruncated response to a DNS message that came from the address ``client``."""
        request = dns_pb2.QueryRequest(message=message, transport=dns_pb2.DNS_TRANSPORT_TCP, client=client)
        response = await self._query(request, timeout_s)
        return DnsAnswer(response.message, response.ttl_s)

    async def explain(
        self, service: str, instances: Iterable[tuple[str, str]] = (), *, datacenter: str = "", timeout_s: float = DEFAULT_TIMEOUT_S
    ) -> dns_pb2.ExplainResponse:
        """Reports whether DNS answers contain each instance, and if not, why.

        ``instances`` are pairs of node name and service ID; if there are none, all instances of the service are explained. Anything that
        the current task's token may not read is omitted.
        """
        names = [dns_pb2.InstanceName(node=node, id=service_id) for node, service_id in instances]
        request = dns_pb2.ExplainRequest(header=request_header(datacenter, timeout_s), service=service, instances=names)
        return await response_of(self._stub.Explain(request, timeout=timeout_s))

    async def _query(self, request: dns_pb2.QueryRequest, timeout_s: float) -> dns_pb2.QueryResponse:
        return await response_of(self._stub.Query(request, timeout=timeout_s))
