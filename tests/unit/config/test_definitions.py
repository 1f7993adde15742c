"""Services and checks from configuration files."""

from collections.abc import Callable
from typing import Any

import pytest

from rostra.common.model.proxies import NO_SIDECAR
from rostra.config.files import read_text
from rostra.config.raw_values import Diagnostics

type Write = Callable[[str, str], str]


def test_services_and_checks_are_handed_on_in_snake_case(write: Write, loaded: Callable[..., Any]) -> None:
    write("a.hcl", """
        service {
          Name = "web" ID = "web-1" Port = 80 tags = ["a"] Meta { Some_Key = "v" } EnableTagOverride = true
          tagged_addresses { lan { address = "10.0.0.1" port = 81 } }
          Weights { Passing = 5 }
          check { TTL = "30s" DeregisterCriticalServiceAfter = "90m" Status = "Passing" }
          checks = [{ check_id = "second", ttl = "10s" }]
        }
        services { name = "db" }
        services { name = "cache" }
        check { id = "alive" name = "alive" ttl = "1m" }
    """)  # fmt: skip
    discovery = loaded("-dev", "-config-file=a.hcl").settings.discovery
    assert discovery.services == (
        {
            "name": "web", "id": "web-1", "port": 80, "tags": ["a"], "meta": {"Some_Key": "v"}, "enable_tag_override": True,
            "tagged_addresses": {"lan": {"address": "10.0.0.1", "port": 81}}, "weights": {"passing": 5},
            "checks": [{"ttl": "30s", "deregister_critical_service_after": "90m", "status": "passing"}, {"id": "second", "ttl": "10s"}],
        },
        {"name": "db"},
        {"name": "cache"},
    )  # fmt: skip
    assert discovery.checks == ({"id": "alive", "name": "alive", "ttl": "1m"},)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("service { port = 80 }", "-hcl:1: service name is required"),
        ('service { name = "a" prot = 80 }', '-hcl:1: unknown key "service.prot" (did you mean "service.port"?)'),
        ('service { name = "a" port = "80" }', '-hcl:1: service.port: expected an integer, not "80"'),
        ('service { name = "a" port = 70000 }', "-hcl:1: service.port: 70000 is too large: must be at most 65535"),
        ('service { name = "a" check { id = "c" ttl = "9s" } }\nservices { name = "b" check { id = "c" ttl = "9s" } }',
         '-hcl:2: the check ID "c" is defined twice'),
        ('service { name = "a" check { id = "c" ttl = "9s" } }\ncheck { name = "c" ttl = "9s" }',
         '-hcl:2: the check ID "c" is defined twice'),
        ('service { name = "a" weights = 3 }', "-hcl:1: service.weights: expected a table, not 3"),
        ('service { name = "a" tagged_addresses { lan = 3 } }',
         "-hcl:1: service.tagged_addresses.lan: expected a table with the keys address and port"),
        ("service = 3", "-hcl:1: service: expected a table, not 3"),
        ("service { name = \"a\" token = 4711 }", "-hcl:1: service.token: expected a secret of at most 1024 printable ASCII characters, "
             "without leading or trailing spaces"),
        ('service { name = "a" connect { sidecar_service {} } }', "-hcl:1: service.connect.sidecar_service is not "
         f"supported: {NO_SIDECAR}"),
        ('service { name = "a" ports = [{ port = "80" }] }', "-hcl:1: service.ports: expected tables with the keys name, port and default"),
        ('service { name = "a" proxy { mode = 1 } }', '-hcl:1: service "a": Proxy.Mode must be a string'),
        ('service { name = "a" tags = ["b", 1] }', '-hcl:1: service.tags: item 2: expected a string, not 1: write "1"'),
        ('service { name = "a" meta { "b" = true } }', '-hcl:1: service.meta: "b": expected a string, not true: write "true"'),
        ('check { name = "a" tcp = "x:1" interval = "0s" }', "-hcl:1: a requires an interval"),
        ('check { name = "a" }', "-hcl:1: a requires exactly one of ttl, http, grpc, h2ping, tcp, udp, docker_container_id, args, "
         "alias_service, alias_node, os_service"),
        ('check { name = "a" ttl = "3s" interval = "3s" }',
         "-hcl:1: a cannot have both ttl and interval: a check either receives heartbeats or runs periodically"),
        ('check { name = "a" ttl = "3" }', '-hcl:1: check.ttl: "3" is not a duration: it needs a unit, as in 10s'),
        ('check { name = "a" ttl = "3s" status = "ok" }',
         '-hcl:1: check.status: invalid value "ok": must be one of: passing, warning, critical'),
    ],
)  # fmt: skip
def test_a_bad_definition_is_refused_by_line_and_field(text: str, problem: str, problems: Callable[..., Any]) -> None:
    assert problem in problems("-dev", "-hcl", text)


def test_short_times_are_raised_with_a_warning_and_zero_means_never(loaded: Callable[..., Any]) -> None:
    result = loaded("-dev", "-hcl", """check { name = "a" tcp = "x:1" interval = "500ms"
        deregister_critical_service_after = "30s" }
        check { name = "b" ttl = "9s" deregister_critical_service_after = "0s" interval = "" }""")  # fmt: skip
    assert result.settings.discovery.checks == (
        {"name": "a", "tcp": "x:1", "interval": "1s", "deregister_critical_service_after": "1m"},
        {"name": "b", "ttl": "9s"},
    )
    assert result.warnings == (
        "-hcl:1: check.interval: 500ms is too short: using the minimum of 1s",
        "-hcl:2: check.deregister_critical_service_after: 30s is too short: using the minimum of 1m",
    )


def test_definitions_for_another_agent_are_read_without_judging_what_this_version_does() -> None:
    diagnostics = Diagnostics(checks_support=False)
    read_text('service { name = "web" check { http = "http://x" interval = "3s" } }', "web.hcl", "hcl", diagnostics)
    assert diagnostics.problems == []
    assert diagnostics.values[0].value == ({"name": "web", "checks": [{"http": "http://x", "interval": "3s"}]},)


def test_names_that_dns_cannot_ask_for_are_warned_of(loaded: Callable[..., Any]) -> None:
    warnings = loaded("-dev", "-hcl", 'service { name = "a b" tags = ["x_y"] }').warnings
    assert [warning.split(" is not discoverable")[0] for warning in warnings] == [
        '-hcl:1: service "a b"',
        '-hcl:1: tag "x_y" of service "a b"',
    ]


def test_a_tagged_address_in_a_list_and_an_unset_output_size_are_accepted(loaded: Callable[..., Any]) -> None:
    text = 'service { name = "a" tagged_addresses = [{ lan = [{ port = 1 }] }] check { ttl = "5s" output_max_size = 0 } }'
    (service,) = loaded("-dev", f"-hcl={text}").settings.discovery.services
    assert service["tagged_addresses"] == {"lan": {"port": 1}}


@pytest.mark.parametrize(
    ("fragment", "setting"),
    [
        (r'check { name = "a" args = ["\ud800"] interval = "1s" }', "check.args"),
        (r'watches = [{ type = "nodes" args = ["\ud800"] }]', "watches"),
        (r'retry_join = ["exec=find \ud800"]', "retry_join"),
    ],
)
def test_half_a_character_is_refused_by_name(fragment, setting, problems):
    [problem] = problems("-dev", "-enable-local-script-checks", f"-hcl={fragment}")
    assert f"{setting}: contains the escape of a surrogate" in problem


def test_a_pair_of_surrogates_in_json_is_a_character(loaded, tmp_path):
    (tmp_path / "a.json").write_text(r'{"node_meta": {"mood": "\ud83d\ude00"}}')
    assert loaded("-dev", f"-config-file={tmp_path}/a.json").settings.identity.node_meta == {"mood": "😀"}
