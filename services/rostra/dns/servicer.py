"""Implements the gRPC DnsService, which serves DNS queries like the DNS port does, and explains which instances the answers contain."""

from ipaddress import ip_address
from typing import Any, Final

import dnslib

from rostra.common.rpc.inprocess import IN_PROCESS
from rostra.dns.core.wire import Transport, lifetime_s
from rostra.dns.explainer import Explainer
from rostra.dns.responder import Responder
from rostra.errors import BadRequest
from rostra.v1 import dns_pb2, dns_pb2_grpc

_MAX_LABEL: Final = 63
_MAX_NAME: Final = 253
_NO_CLIENT: Final = "0.0.0.0"  # noqa: S104 - an address that is in no network that may use recursors


class DnsServicer(dns_pb2_grpc.DnsServiceServicer):
    """The gRPC front end of the DNS role.

    A gRPC caller may not use the recursors, because it has no address to check against ``allow_recursion``. Only a role in this process may
    pass the address of the client on whose behalf it calls.
    """

    def __init__(self, responder: Responder, explainer: Explainer) -> None:
        self._responder = responder
        self._explainer = explainer

    async def Query(self, request: dns_pb2.QueryRequest, context: Any) -> dns_pb2.QueryResponse:
        transport = Transport.UDP if request.transport == dns_pb2.DNS_TRANSPORT_UDP else Transport.TCP
        client = _address(request.client) if request.client and context.peer() == IN_PROCESS else _NO_CLIENT
        response = await self._responder.respond(_question(request), transport, client)
        if response is None:
            raise BadRequest("message is not a valid DNS query", field="message")
        if request.name:
            return _readable(response)
        return dns_pb2.QueryResponse(message=response, ttl_s=lifetime_s(response))

    async def Explain(self, request: dns_pb2.ExplainRequest, context: Any) -> dns_pb2.ExplainResponse:
        if not request.service:
            raise BadRequest("service is required", field="service")
        instances = [(instance.node, instance.id) for instance in request.instances]
        explained = await self._explainer.explain(request.service, instances, request.header.datacenter)
        explanations = [
            dns_pb2.Explanation(instance=dns_pb2.InstanceName(node=node, id=service_id), **explanation._asdict())
            for (node, service_id), explanation in explained.explanations
        ]
        return dns_pb2.ExplainResponse(
            explanations=explanations, name=explained.name, ttl_s=int(explained.ttl_s), answered=explained.answered
        )


def _question(request: dns_pb2.QueryRequest) -> bytes:
    if request.name and request.message:
        raise BadRequest("specify name or message, not both", field="name")
    if not request.name:
        if request.type:
            raise BadRequest("type requires a name", field="name")
        return request.message
    labels = request.name.removesuffix(".").encode().split(b".") if request.name != "." else []
    if not all(0 < len(label) <= _MAX_LABEL for label in labels) or len(b".".join(labels)) > _MAX_NAME:
        raise BadRequest(f"name must be at most {_MAX_NAME} bytes, with labels of 1 to {_MAX_LABEL} bytes", field="name")
    kind = dnslib.QTYPE.reverse.get(request.type.upper() or "A")
    if kind is None:
        raise BadRequest("type is not a DNS record type, such as A, AAAA, SRV or TXT", field="type")
    return bytes(dnslib.DNSRecord(q=dnslib.DNSQuestion(dnslib.DNSLabel(labels), kind)).pack())


def _readable(response: bytes) -> dns_pb2.QueryResponse:
    def records(section: list[Any]) -> list[dns_pb2.DnsRecord]:
        return [
            dns_pb2.DnsRecord(name=str(each.rname), type=dnslib.QTYPE[each.rtype], ttl_s=each.ttl, data=each.rdata.toZone())
            for each in section
        ]

    parsed = dnslib.DNSRecord.parse(response)
    return dns_pb2.QueryResponse(
        ttl_s=lifetime_s(response),
        code=dnslib.RCODE[parsed.header.rcode],
        answers=records(parsed.rr),
        authorities=records(parsed.auth),
        additionals=records(parsed.ar),
        truncated=bool(parsed.header.tc),
    )


def _address(text: str) -> str:
    try:
        return str(ip_address(text.partition("%")[0]))
    except ValueError:
        raise BadRequest("client is not a valid IP address", field="client") from None
