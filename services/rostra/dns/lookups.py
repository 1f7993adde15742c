"""Parses and resolves a DNS name for ``rostra explain``, with the same code that serves queries on the DNS port."""

from typing import Final

import dnslib

from rostra.common.model.dns_lookups import DnsLookups, DnsName, DnsResult
from rostra.dns.core.answers import locate
from rostra.dns.core.names import NodeName, QueryName, ServiceName, UnknownName
from rostra.dns.core.wire import OPTION_EXTENDED_ERROR, RRType, Transport, pack_name, split_name
from rostra.dns.responder import Responder

_NO_CLIENT: Final = "0.0.0.0"  # noqa: S104 - an address that is in no network that may use recursors
_EDNS_SIZE: Final = 1232
"""A larger response would only take longer to parse."""


class Lookups(DnsLookups):
    def __init__(self, responder: Responder) -> None:
        self._responder = responder

    def parse(self, name: str) -> DnsName:
        if not (labels := _labels(name)):
            return DnsName("invalid")
        core, datacenter = self._responder.core, self._responder.settings.datacenter
        _, form = locate(labels, core.zones, datacenter)
        if isinstance(form, UnknownName) and form.datacenter and core.knows(form.datacenter):
            datacenter = form.datacenter
            _, form = locate(labels, core.zones, datacenter)
        match form:
            case ServiceName():
                return DnsName("service", form.service, form.tag, form.port, datacenter)
            case NodeName():
                return DnsName("node", form.node, datacenter=datacenter)
            case QueryName():
                return DnsName("query", form.query, datacenter=datacenter)
            case _:
                return DnsName("outside" if form is None else "other", datacenter=datacenter)

    async def resolve(self, name: str) -> DnsResult:
        """Tries A, AAAA and SRV in turn, until a query returns a record or an error. An alias may lead to an IPv6 address only."""
        if not (labels := _labels(name)):
            return DnsResult("FORMERR")
        for qtype in (RRType.A, RRType.AAAA, RRType.SRV):
            result = await self._query(labels, qtype)
            if qtype == RRType.A and result.is_alias:
                continue
            if result.answered or result.code != "NOERROR":
                break
        return result

    async def _query(self, labels: tuple[bytes, ...], qtype: int) -> DnsResult:
        question = dnslib.DNSRecord(q=dnslib.DNSQuestion(dnslib.DNSLabel(labels), qtype), ar=[dnslib.EDNS0(udp_len=_EDNS_SIZE)])
        message = await self._responder.respond(bytes(question.pack()), Transport.UDP, _NO_CLIENT)
        if message is None:
            return DnsResult("FORMERR")
        response = dnslib.DNSRecord.parse(message)
        code = dnslib.RCODE[response.header.rcode]
        options = (option for record in response.ar if record.rtype == dnslib.QTYPE.OPT for option in record.rdata)
        reason = next((bytes(each.data[2:]).decode(errors="replace") for each in options if each.code == OPTION_EXTENDED_ERROR), "")
        is_alias = {record.rtype for record in response.rr} == {dnslib.QTYPE.CNAME} and not response.header.tc
        return DnsResult(code, code != "SERVFAIL" and bool(response.rr or response.header.tc), reason, is_alias=is_alias)


def _labels(name: str) -> tuple[bytes, ...]:
    """Returns the labels in lower case, or an empty tuple if no query can have this name."""
    try:
        labels = tuple(label.lower() for label in split_name(name))
    except UnicodeError:
        return ()
    return labels if all(labels) and pack_name(labels) else ()
