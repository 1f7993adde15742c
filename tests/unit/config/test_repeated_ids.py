"""Services that are defined twice. tests/interop/local/test_repeated_ids.py compares them with Consul, also after a reload."""

from collections.abc import Callable
from typing import Any

import pytest

from rostra.config.load import Sources
from rostra.config.node_review import load_node


@pytest.mark.parametrize("as_services", [False, True])
@pytest.mark.parametrize(("first", "last"), [("service", "services"), ("services", "service")])
def test_the_last_definition_wins_with_one_warning(first: str, last: str, as_services: bool) -> None:
    flags = ["-data-dir=/data", "-bind=127.0.0.1", f'-hcl={first} {{ name = "a" port = 1 }}', f'-hcl={last} {{ id = "a" name = "web" }}']
    result = load_node(Sources(flags, {}), as_services=as_services)
    assert result.settings.discovery.services == ({"id": "a", "name": "web"},)
    assert result.warnings == ('-hcl[2]:1: the service ID "a" is defined twice: this definition replaces the one in -hcl[1]:1',)


def test_within_a_file_service_follows_services(loaded: Callable[..., Any]) -> None:
    result = loaded("-dev", '-hcl=service { name = "a" port = 1 }\nservices { name = "a" port = 2 }')
    assert result.settings.discovery.services == ({"name": "a", "port": 1},)


def test_earlier_checks_stay_unless_their_id_is_used_again(loaded: Callable[..., Any]) -> None:
    text = """
        services { name = "a" checks = [{ ttl = "1m" }, { id = "c" ttl = "1m" }] }
        services { name = "a" check { ttl = "2m" } }
        services { name = "a" check { id = "c" ttl = "3m" } }
    """
    (service,) = loaded("-dev", f"-hcl={text}").settings.discovery.services
    assert [(check["id"], check["ttl"]) for check in service["checks"]] == [("service:a:1", "1m"), ("service:a", "2m"), ("c", "3m")]


def test_another_service_cannot_take_an_inherited_check(problems: Callable[..., Any]) -> None:
    check = 'check { id = "c" ttl = "1m" }'
    text = f'services = [{{ name = "a" {check} }}, {{ name = "a" }}, {{ name = "b" {check} }}]'
    assert problems("-dev", f"-hcl={text}") == ('-hcl:1: the check ID "c" is defined twice',)


def test_a_check_with_the_default_id_of_another_causes_a_warning(loaded: Callable[..., Any]) -> None:
    text = 'service { name = "a" check { ttl = "5s" } } check { name = "service:a" ttl = "9s" }'
    (warning,) = loaded("-dev", f"-hcl={text}").warnings
    assert 'the check ID "service:a" is also the default ID' in warning
