"""The DNS rows of the wide benchmark."""

from typing import Final

from dns.rcode import NXDOMAIN
from wide_cases import DnsCase, Group
from wide_http import DEREGISTER, REGISTER

_WITH_PORT: Final = REGISTER.replace('"Port":80', '"Ports":[{"Name":"http","Port":80,"Default":true}]')
CASES: Final = (
    DnsCase("A", "$service.service.consul"),
    DnsCase("SRV", "$service.service.consul"),
    DnsCase("AAAA", "$service.service.consul", has_records=False),
    DnsCase("A", "v1.$service.service.consul"),
    DnsCase("A", "$service.service.dc1.consul"),
    DnsCase("SRV", "_$service._tcp.service.consul"),
    DnsCase("A", "$wide.service.consul"),
    DnsCase("SRV", "$wide.service.consul"),
    DnsCase("A", "$node.node.consul"),
    DnsCase("TXT", "$node.node.consul"),
    DnsCase("A", "$hex.addr.dc1.consul"),
    DnsCase("PTR", "$reverse.in-addr.arpa"),
    DnsCase("A", "$query_name.query.consul", group=Group.DNS),
    DnsCase("SRV", "$query_name.query.consul", group=Group.DNS),
    DnsCase("SOA", "consul"),
    DnsCase("NS", "consul"),
    DnsCase("A", "ns.consul", only_rostra=True),
    DnsCase("A", "service.consul", only_rostra=True, has_records=False),
    DnsCase("A", "$service.unknown.dc1.consul", code=NXDOMAIN),
    DnsCase("A", "no-$service.service.consul", code=NXDOMAIN),
    DnsCase("A", "no-$node.node.consul", code=NXDOMAIN),
    DnsCase("A", "$new.service.consul", note="unknown", code=NXDOMAIN, group=Group.DNS),
    DnsCase("A", "$new.node.consul", note="unknown", code=NXDOMAIN, group=Group.DNS),
    DnsCase("A", "$new.query.consul", note="unknown", code=NXDOMAIN, group=Group.CROSSING),
    DnsCase("A", "$new.service.consul", note="first read", before=[REGISTER], after=[DEREGISTER], group=Group.CROSSING),
    DnsCase("A", "$new.node.consul", note="first read", before=[REGISTER], after=[DEREGISTER], group=Group.CROSSING),
    DnsCase("SRV", "$new.service.http.port.consul", note="first read", before=[_WITH_PORT], after=[DEREGISTER], only_rostra=True),
)
