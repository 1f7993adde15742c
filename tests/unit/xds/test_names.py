"""Names that programs dial."""

import pytest

from rostra.dns.core.names import ServiceName
from rostra.xds.names import Names

NAMES = Names("dc1", ("consul.", "corp.example"))


@pytest.mark.parametrize(
    ("name", "service", "tag"),
    [
        ("web", "web", ""),
        ("WEB", "web", ""),
        ("v1.web", "web", "v1"),
        ("v1.2.web", "web", "v1.2"),
        ("_web._tcp", "web", ""),
        ("web.service.consul", "web", ""),
        ("v1.web.service.dc1.consul", "web", "v1"),
        ("web.service.corp.example", "web", ""),
        ("consul", "consul", ""),
        ("node", "node", ""),
    ],
)
def test_a_name_is_what_dns_takes_before_service_or_the_whole_dns_name(name: str, service: str, tag: str) -> None:
    assert NAMES.find(name) == ServiceName(service, tag)


@pytest.mark.parametrize("name", ["", ".", "web:8080", "a..web", ".web", "w" * 1025])
def test_other_names_are_invalid(name: str) -> None:
    assert NAMES.find(name) is None
