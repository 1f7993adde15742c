"""From an inspected container to its instances, with answers recorded from Podman."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from rostra.common.model.catalog import CheckDefinition, HealthStatus, Service
from rostra.local.sources.container_answers import Container
from rostra.local.sources.container_instances import Rules, group_of
from rostra.local.sources.feed import Group

from .recorded_engine import recorded

HERE = "10.0.0.1"
PORT = "traefik.http.services.{}.loadbalancer.server.port".format


def mapped(answer: dict[str, Any], *signals: str, **rules: Any) -> Group:
    return group_of(msgspec.json.decode(msgspec.json.encode(answer), type=Container), Rules("n1", HERE, **rules), signals)


def places(group: Group) -> list[str]:
    return [f"{each.name} {each.id} {each.address}:{each.port}" for each, _ in group.services]


def test_a_labelled_container_is_one_instance_with_two_checks_and_without_its_password() -> None:
    group = mapped(recorded("web"))
    [(service, (http, container))] = group.services
    assert (group.name, group.problem, service) == ("container web", "", Service("n1:web:80", "web", address=HERE, port=8080))
    assert (http.check_id, http.status) == ("service:n1:web:80", HealthStatus.CRITICAL)
    assert http.definition == CheckDefinition(http=f"http://{HERE}:8080/health", interval_s=10.0, disable_redirects=True)
    assert (container.name, container.status) == ("container", HealthStatus.PASSING)


def test_all_takes_each_published_port_but_none_on_loopback() -> None:
    assert mapped(recorded("many")) == Group("container many")
    group = mapped(recorded("many", {"SERVICE_CHECK_TCP": "true", "SERVICE_443_NAME": "tls"}), takes_all=True)
    assert places(group) == [f"busybox-53 n1:many:53:udp {HERE}:5353", "tls n1:many:443 10.77.0.11:8443"]
    assert [(service.tags, len(checks)) for service, checks in group.services] == [(("udp",), 1), ((), 2)]
    assert group.problem == "port 9000 is bound to loopback, where no other machine reaches it"
    assert mapped(recorded("many", {"SERVICE_9000_IGNORE": "1"}), takes_all=True).problem == ""
    assert mapped(recorded("many", {"SERVICE_IGNORE": "yes", "SERVICE_443_NAME": "tls"}), takes_all=True) == Group("container many")


def test_a_network_gives_its_address_and_the_inner_ports() -> None:
    group = mapped(recorded("many", {"SERVICE_NAME": "m"}), network="shop")
    assert [(each.address, each.port) for each, _ in group.services] == [("10.89.0.2", port) for port in (53, 443, 7000, 9000)]
    assert mapped(recorded("web"), network="shop") == Group("container web", problem="it has no port in the network shop")


def test_the_hosts_network_gives_the_exposed_ports_and_those_that_a_label_names() -> None:
    assert mapped(recorded("host")) == Group("container host")
    assert places(mapped(recorded("host", {"SERVICE_6379_TAGS": "a"}))) == [f"cache n1:host:6379 {HERE}:6379"]
    of_docker = recorded("host")
    of_docker["Config"]["ExposedPorts"] = {"6379/tcp": {}}
    assert places(mapped(of_docker)) == [f"cache n1:host:6379 {HERE}:6379"]


def test_dockers_two_bindings_of_a_port_are_one_instance_and_the_image_gives_the_name() -> None:
    answer = recorded("web", {"SERVICE_NAME": ""})
    answer["Config"]["Image"] = "images.example:5000/shop/cart:1.2@sha256:00"
    answer["NetworkSettings"]["Ports"]["80/tcp"] = [{"HostIp": "::", "HostPort": "2"}, {"HostIp": "0.0.0.0", "HostPort": "1"}]
    assert places(mapped(answer, takes_all=True)) == [f"cart n1:web:80 {HERE}:1"]


def test_a_label_wins_over_a_variable_and_a_port_over_all_ports() -> None:
    answer = recorded("web", {"SERVICE_TAGS": "no", "SERVICE_ZONE": "a", "SERVICE_80_ZONE": "b", "SERVICE_81_OTHER": "c"})
    answer["Config"]["Env"] += ["SERVICE_NAME=other", r"SERVICE_80_TAGS=x=1\,2, y,", "SERVICE_ID=mine", "SERVICE_80_KEY=secret"]
    [(service, _)] = mapped(answer).services
    assert (service.id, service.name, service.tags, service.meta) == ("mine", "web", ("x=1,2", "y"), {"zone": "b"})


def test_every_kind_of_check_with_its_times() -> None:
    values = {
        "HTTP": "",
        "HTTPS": "/h",
        "TCP": "true",
        "GRPC": "1",
        "TTL": "1m",
        "INTERVAL": "3s",
        "TIMEOUT": "2s",
        "INITIAL_STATUS": "passing",
    }
    [(_, (*checks, _))] = mapped(recorded("web", {f"SERVICE_CHECK_{key}": value for key, value in values.items()})).services
    assert {each.status for each in checks} == {HealthStatus.PASSING}
    assert [each.definition for each in checks] == [
        CheckDefinition(http=f"https://{HERE}:8080/h", disable_redirects=True, interval_s=3.0, timeout_s=2.0),
        CheckDefinition(tcp=f"{HERE}:8080", interval_s=3.0, timeout_s=2.0),
        CheckDefinition(grpc=f"{HERE}:8080", interval_s=3.0, timeout_s=2.0),
        CheckDefinition(ttl_s=60.0),
    ]


@pytest.mark.parametrize(
    ("status", "health", "signals", "passes"),
    [
        ("running", "", (), True),
        ("running", "healthy", ("1",), True),
        ("running", "starting", (), False),
        ("running", "unhealthy", (), False),
        ("paused", "healthy", (), False),
        ("stopping", "", (), False),
        ("running", "", ("15",), False),
        ("running", "", ("9",), False),
    ],
)
def test_the_check_container(status: str, health: str, signals: tuple[str, ...], passes: bool) -> None:
    answer = recorded("sick")
    answer["State"] |= {"Status": status, "Health": {"Status": health}}
    [(_, (check,))] = mapped(answer, *signals).services
    assert check.status is (HealthStatus.PASSING if passes else HealthStatus.CRITICAL)


def test_the_stop_signal_is_that_of_the_container() -> None:
    answer = recorded("web")
    answer["Config"]["StopSignal"] = "SIGQUIT"
    assert [mapped(answer, each).services[0][1][-1].status.value for each in ("3", "15")] == ["critical", "passing"]


def test_traefiks_port_selects_the_instance_and_is_dropped() -> None:
    tags = ("traefik.enable=true", "traefik.http.routers.front.rule=Host(`shop.example`)")
    [(service, _)] = mapped(recorded("shop-front-1")).services
    assert (service.name, service.port, service.tags) == ("front", 34749, tags)
    both = mapped(recorded("shop-front-1", {"SERVICE_80_NAME": "front"})).services
    assert [(each.name, each.tags) for each, _ in both] == [("front", tags), ("front-9090", ())]
    without = recorded("shop-front-1", {"traefik.http.routers.front.rule": "Host(`shop.example`)\n"})
    del without["Config"]["Labels"][PORT("front")]
    assert mapped(without) == mapped(recorded("shop-front-1"))


def test_two_of_traefiks_services_keep_their_names_and_their_own_routers() -> None:
    labels = {PORT("admin"): "9090", "traefik.http.routers.a.service": "admin", "traefik.http.routers.front.service": "front"}
    front, admin = (each.tags[1:] for each, _ in mapped(recorded("shop-front-1", labels)).services)
    assert admin == ("traefik.http.routers.a.service=admin", f"{PORT('admin')}=43597")
    assert [each.partition("=")[2] for each in front] == ["Host(`shop.example`)", "front", "34749"]


@pytest.mark.parametrize(
    ("labels", "problem"),
    [
        ({"SERVICE_80_CHECK_SCRIPT": "true"}, "SERVICE_80_CHECK_SCRIPT is refused"),
        ({"SERVICE_CHECK_HTPP": "/"}, "SERVICE_CHECK_HTPP is no known setting"),
        ({"SERVICE_CHECK_HTTP": "@other.example/"}, "SERVICE_CHECK_HTTP: expected a path"),
        ({"SERVICE_CHECK_HTTP": "/\r\nHost: x"}, "SERVICE_CHECK_HTTP has a control character"),
        ({"SERVICE_NAME": "a\x1b[2J"}, "SERVICE_NAME has a control character"),
        ({"SERVICE_80_CHECK_INTERVAL": "10"}, 'SERVICE_80_CHECK_INTERVAL: "10" is not a duration'),
        ({"SERVICE_CHECK_TTL": "-1s"}, "SERVICE_CHECK_TTL: expected a duration above 0"),
        ({"SERVICE_CHECK_TCP": "other.example:22"}, "SERVICE_CHECK_TCP: expected true or false"),
        ({"SERVICE_CHECK_INITIAL_STATUS": "fine"}, "SERVICE_CHECK_INITIAL_STATUS: expected passing"),
        ({"SERVICE_TAGS": "a," * 20_000}, "more than 32768 characters"),
        ({f"traefik.{number}": "" for number in range(300)}, "more than 256 labels"),
        ({"traefik.enable": "true", PORT("a"): "http"}, "expected the number of a port"),
        ({"SERVICE_NAME": "", "traefik.enable": "true", PORT("a"): "81"}, "port 81 of Traefik's labels is not published"),
    ],
)
def test_a_wrong_label_leaves_the_container_out_and_is_named(labels: dict[str, str], problem: str) -> None:
    group = mapped(recorded("web", labels))
    assert not group.services
    assert problem in group.problem


def test_a_range_of_ports_is_too_many() -> None:
    answer = recorded("web")
    answer["NetworkSettings"]["Ports"] = {f"{number}/udp": [{"HostPort": str(number)}] for number in range(1000, 2000)}
    assert mapped(answer) == Group("container web", problem="it has 1000 ports; at most 64 are registered")
