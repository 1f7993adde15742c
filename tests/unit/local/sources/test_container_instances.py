"""From an inspected container to its instances, with responses recorded from Podman."""

import pytest

from rostra.common.model.catalog import CheckDefinition, HealthStatus, Service
from rostra.local.sources.container_responses import Surroundings
from rostra.local.sources.feed import Group

from .mapping import HERE, decoded, mapped
from .recorded_engine import recorded

PORT = "traefik.http.services.{}.loadbalancer.server.port".format


def routes(group: Group) -> dict[str, list[str]]:
    return {each.name: [tag.removeprefix("traefik.http.") for tag in each.tags if ".http." in tag] for each, _ in group.services}


def addresses_of(group: Group) -> list[str]:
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
    assert addresses_of(group) == [f"busybox-53 n1:many:53:udp {HERE}:5353", "tls n1:many:443 10.77.0.11:8443"]
    assert [(service.tags, len(checks)) for service, checks in group.services] == [(("udp", "name-guessed-in="), 1), ((), 2)]
    assert group.problem == ""
    assert "SERVICE_9000_NAME: port 9000 is bound to loopback" in mapped(recorded("many", {"SERVICE_9000_NAME": "admin"})).problem
    assert mapped(recorded("many", {"SERVICE_9000_IGNORE": "1"}), takes_all=True).problem == ""
    assert mapped(recorded("many", {"SERVICE_IGNORE": "yes", "SERVICE_443_NAME": "tls"}), takes_all=True) == Group("container many")


def test_a_network_gives_its_address_and_the_inner_ports() -> None:
    group = mapped(recorded("many", {"SERVICE_NAME": "m"}), network="shop")
    assert [(each.address, each.port) for each, _ in group.services] == [("10.89.0.2", port) for port in (53, 443, 7000, 9000)]
    assert mapped(recorded("web"), network="shop") == Group(
        "container web", problem="it is not connected to the network shop (containers.network): connect it"
    )


def test_the_hosts_network_gives_the_exposed_ports_and_those_that_a_label_names() -> None:
    assert mapped(recorded("host")) == Group("container host")
    assert addresses_of(mapped(recorded("host", {"SERVICE_6379_TAGS": "a"}))) == [f"cache n1:host:6379 {HERE}:6379"]
    of_docker = recorded("host")
    of_docker["Config"]["ExposedPorts"] = {"6379/tcp": {}}
    assert addresses_of(mapped(of_docker)) == [f"cache n1:host:6379 {HERE}:6379"]


def test_dockers_two_bindings_of_a_port_are_one_instance_and_the_image_gives_the_name() -> None:
    response = recorded("web", {"SERVICE_NAME": ""})
    response["Config"]["Image"] = "images.example:5000/shop/cart:1.2@sha256:00"
    response["NetworkSettings"]["Ports"]["80/tcp"] = [{"HostIp": "::", "HostPort": "2"}, {"HostIp": "0.0.0.0", "HostPort": "1"}]
    assert addresses_of(mapped(response, takes_all=True)) == [f"cart n1:web:80 {HERE}:1"]


def test_a_label_wins_over_a_variable_and_a_port_over_all_ports() -> None:
    response = recorded("web", {"SERVICE_TAGS": "no", "SERVICE_ZONE": "a", "SERVICE_80_ZONE": "b", "SERVICE_81_OTHER": "c"})
    response["Config"]["Env"] += ["SERVICE_NAME=other", r"SERVICE_80_TAGS=x=1\,2, y,", "SERVICE_ID=mine", "SERVICE_80_KEY=secret"]
    [(service, _)] = mapped(response).services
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
    response = recorded("sick")
    response["State"] |= {"Status": status, "Health": {"Status": health}}
    [(_, (check,))] = mapped(response, *signals).services
    assert check.status is (HealthStatus.PASSING if passes else HealthStatus.CRITICAL)


def test_the_stop_signal_is_that_of_the_container() -> None:
    response = recorded("web")
    response["Config"]["StopSignal"] = "SIGQUIT"
    assert [mapped(response, each).services[0][1][-1].status.value for each in ("3", "15")] == ["critical", "passing"]


@pytest.mark.parametrize("has_enable", [True, False])
def test_traefiks_port_selects_the_instance(has_enable: bool) -> None:
    response = recorded("shop-front-1", {"SERVICE_80_NAME": "front"})
    if not has_enable:
        del response["Config"]["Labels"]["traefik.enable"]
    tags = ["routers.front.rule=Host(`shop.example`)", "routers.front.service=front", "services.front.loadbalancer.passhostheader=true"]
    assert routes(mapped(response)) == {"front": tags, "front-9090": []}


def test_the_pool_has_the_name_of_the_project_and_the_instance_does_not() -> None:
    response = recorded("shop-front-1", {"traefik.http.routers.front.rule": "Host(`shop.example`)\n"})
    del response["Config"]["Labels"][PORT("front")]
    [(service, _)] = mapped(response).services
    assert (service.name, service.port, service.tags[0], service.meta) == ("front", 34749, "shop", {"compose-project": "shop"})
    assert routes(mapped(response))["front"][:2] == [
        "routers.front_docker.rule=Host(`shop.example`)",
        "routers.front_docker.service=front-shop",
    ]


def test_a_port_for_a_second_protocol_does_not_rename_the_first() -> None:
    group = mapped(recorded("shop-front-1", {PORT("front"): "9090", "traefik.tcp.routers.a.rule": "HostSNI(`*`)"}))
    assert [(each.name, each.port) for each, _ in group.services] == [("front-80", 34749), ("front", 43597)]


def test_a_service_without_a_router_gets_none_from_traefik() -> None:
    found = routes(mapped(recorded("shop-front-1", {PORT("admin"): "9090", "traefik.http.routers.front.service": "front@docker"})))
    assert "routers.front_docker.service=front@consulcatalog" in found["front-80"]
    assert found["front-9090"][1:] == ["routers.rostra-none.service=noop@internal", "services.admin.loadbalancer.passhostheader=true"]


@pytest.mark.parametrize(("driver", "found"), [("overlay", 1), ("macvlan", 1), ("bridge", 0)])
def test_a_network_that_spans_machines_needs_no_published_port(driver: str, found: int) -> None:
    response = recorded("many", {"traefik.enable": "true", PORT("a"): "7000"})
    assert (
        addresses_of(mapped(response, around=Surroundings(network="shop", driver=driver)))
        == ["busybox n1:many:7000 10.89.0.2:7000"] * found
    )


def test_a_one_off_container_is_no_instance() -> None:
    assert mapped(recorded("web", {"com.docker.compose.oneoff": "True"})) == Group("container web")


def test_a_container_of_a_pod_has_only_its_own_ports() -> None:
    infra = recorded("shop-front-1")
    response = infra | {"Name": "/a", "Config": {"Labels": {"SERVICE_NAME": "front"}}, "HostConfig": {"NetworkMode": "container:1"}}
    assert addresses_of(mapped(response, around=Surroundings(decoded(infra), ("80/tcp",)))) == [f"front-80 n1:a:80 {HERE}:34749"]
    unknown = mapped(response, around=Surroundings(decoded(infra)))
    assert unknown == Group("container a", problem="it exposes no port of its own: set SERVICE_<port>_NAME")


@pytest.mark.parametrize("is_label", [True, False])
def test_registrators_spellings(is_label: bool) -> None:
    given = {"SERVICE_check_https": "/h\n", "SERVICE_CHECK_HTTPS_METHOD": "POST", "SERVICE_CHECK_TCP": "yes"}
    response = recorded("sick", given if is_label else {})
    response["Config"]["Env"] = [] if is_label else [f"{key}={value}" for key, value in given.items()]
    [(service, (http, tcp, _))] = mapped(response).services
    host_port = f"{HERE}:{service.port}"
    assert (http.definition.http, http.definition.method, tcp.definition.tcp) == (f"https://{host_port}/h", "POST", host_port)


def test_one_id_for_two_protocols_and_a_range_of_exposed_ports() -> None:
    response = recorded("host", {"SERVICE_53_ID": "dns1"})
    response["Config"]["ExposedPorts"] = {"53/tcp": {}, "53/udp": {}, "91-92/tcp": {}, "odd": {}}
    assert [each.id for each, _ in mapped(response).services] == ["dns1", "dns1:53:udp", "n1:host:91", "n1:host:92"]


@pytest.mark.parametrize("key", ["CHECK_SCRIPT", "CHECK_HTTP", "CHECK_HTPP", "A.B"])
def test_a_wrong_setting_of_one_port_costs_only_that_port(key: str) -> None:
    group = mapped(recorded("shop-front-1", {"SERVICE_NAME": "a", f"SERVICE_9090_{key}": "x"}))
    assert (list(routes(group)), "9090" in group.problem) == (["a-80"], True)


@pytest.mark.parametrize("key", ["8080_CHECK_HTTP", "81_NAME", "CHECK_DOCKER", "80_REGION", "CHECK_DEREGISTER_AFTER", "CHECK_GRPC_USE_TLS"])
def test_a_variable_without_effect_is_named_without_its_value(key: str) -> None:
    response = recorded("web")
    response["Config"]["Env"].append(f"SERVICE_{key}=/secret")
    group = mapped(response)
    assert group.services == mapped(recorded("web")).services
    assert (group.problem.startswith(f"SERVICE_{key}"), "secret" in group.problem) == (True, False)


@pytest.mark.parametrize(
    ("key", "value", "problem"),
    [
        ("middlewares.a.forwardauth.address", "http://login:9091/verify", "login resolves only in the container's own network"),
        ("services.front.loadbalancer.healthcheck.port", "81", "publish port 81"),
    ],
)
def test_an_inner_address_that_cannot_be_translated_is_named(key: str, value: str, problem: str) -> None:
    group = mapped(recorded("shop-front-1", {f"traefik.http.{key}": value}))
    assert (list(routes(group)), problem in group.problem) == (["front"], True)


@pytest.mark.parametrize(
    ("labels", "problem"),
    [
        ({"SERVICE_80_CHECK_SCRIPT": "true"}, "SERVICE_80_CHECK_SCRIPT is not allowed"),
        ({"SERVICE_CHECK_HTPP": "/"}, "SERVICE_CHECK_HTPP is not a known check setting"),
        ({"SERVICE_CHECK_HTTP": "@other.example/"}, "SERVICE_CHECK_HTTP: expected a path"),
        ({"SERVICE_CHECK_HTTP": "/\r\nHost: x"}, "SERVICE_CHECK_HTTP contains a control character"),
        ({"SERVICE_NAME": "a\x1b[2J"}, "SERVICE_NAME contains a control character"),
        ({"SERVICE_80_CHECK_INTERVAL": "10"}, 'SERVICE_80_CHECK_INTERVAL: "10" is not a duration'),
        ({"SERVICE_CHECK_TTL": "-1s"}, "SERVICE_CHECK_TTL: expected a positive duration"),
        ({"SERVICE_CHECK_HTTP_METHOD": "GET /x"}, "SERVICE_CHECK_HTTP_METHOD: expected a method"),
        ({"SERVICE_CHECK_INITIAL_STATUS": "fine"}, "SERVICE_CHECK_INITIAL_STATUS: expected passing"),
        ({"SERVICE_TAGS": "a," * 20_000}, "or 32768 characters"),
        ({f"traefik.{number}": "" for number in range(300)}, "exceed the limit of 256 labels"),
        ({"traefik.enable": "true", PORT("a"): "http"}, "expected a port number"),
        ({"SERVICE_NAME": "", "traefik.enable": "true", PORT("a"): "81"}, 'containers.network = "podman"'),
        (
            {"SERVICE_NAME": "", "traefik.enable": "true", PORT("a"): "8080"},
            "port 8080 is the published port: specify the container port, 80",
        ),
        ({"SERVICE_NAME": "", PORT("a"): "80"}, "set traefik.enable"),
        ({"SERVICE_NAME": ""}, "set SERVICE_NAME or containers.all"),
    ],
)
def test_a_wrong_label_leaves_the_container_out_and_is_named(labels: dict[str, str], problem: str) -> None:
    group = mapped(recorded("web", labels))
    assert not group.services
    assert problem in group.problem


def test_a_large_range_of_ports_does_not_cost_the_others() -> None:
    response = recorded("web")
    response["NetworkSettings"]["Ports"] |= {f"{number}/udp": [{"HostPort": str(number)}] for number in range(1000, 2000)}
    group = mapped(response)
    assert (addresses_of(group), "more than 64 ports" in group.problem) == ([f"web-80 n1:web:80 {HERE}:8080"], True)


def test_a_port_for_a_second_protocol_does_not_take_the_id_of_the_first() -> None:
    group = mapped(recorded("shop-front-1", {PORT("front"): "9090", "traefik.tcp.routers.a.rule": "HostSNI(`*`)", "SERVICE_ID": "mine"}))
    assert [(each.id, each.name) for each, _ in group.services] == [("mine:80", "front-80"), ("mine", "front")]
    group = mapped(recorded("host", {"SERVICE_53_TAGS": "a", "traefik.udp.services.a.loadbalancer.server.port": "53"}))
    assert [(each.id, each.name) for each, _ in group.services] == [("n1:host:53", "cache"), ("n1:host:53:udp", "cache-53")]


def test_only_listed_variables_are_metadata_and_the_setting_is_named() -> None:
    response = recorded("web")
    response["Config"]["Env"] = ["SERVICE_REGION=us2", "SERVICE_PASSWORD=secret"]
    assert mapped(response) == mapped(recorded("web")), "nothing says that they are meant for the catalog"
    response["Config"]["Env"].append("SERVICE_TAGS=a")
    assert mapped(response).problem == "SERVICE_REGION has no effect: add REGION to containers.meta_variables, or write it as a label"
    response["Config"]["Env"].append("SERVICE_80_SNI=on")
    group = mapped(response, meta_variables=("region", "SERVICE_SNI"))
    assert (group.services[0][0].meta, group.problem) == ({"region": "us2", "sni": "on"}, "")


@pytest.mark.parametrize("labels", [{}, {PORT("a"): "80"}, {"traefik.http.routers.shop.tls": "true"}])
def test_a_default_rule_with_a_chosen_name_is_named_if_it_differs(labels: dict[str, str]) -> None:
    labels = {"traefik.enable": "true", **labels}
    assert mapped(recorded("web", labels)).problem == ""
    problem = mapped(recorded("web", {**labels, "SERVICE_NAME": "shop"})).problem
    assert problem == "its default rule uses the name shop, not web: set traefik.http.routers.shop.rule"


@pytest.mark.parametrize("key", ["middlewares.a.compress", "routers.a.tls", "services.a.loadbalancer.sticky.cookie"])
def test_routes_in_registrators_tags_get_no_further_router_or_service(key: str) -> None:
    labels = {"traefik.enable": "true", "SERVICE_NAME": "shop", "SERVICE_TAGS": "traefik.http.routers.a.rule=Host(`a`)"}
    group = mapped(recorded("web", {**labels, f"traefik.http.{key}": "true"}))
    assert (routes(group), group.problem) == ({"shop": ["routers.a.rule=Host(`a`)", f"{key}=true"]}, "")


@pytest.mark.parametrize("key", ["SERVICE_TAGS", "SERVICE_80_TAGS"])
def test_tags_may_be_a_block_of_yaml(key: str) -> None:
    assert mapped(recorded("web", {key: "a,\nb\t,\r\n c\n"})).services[0][0].tags == ("a", "b", "c")
    assert mapped(recorded("web", {key: "a\nb"})).problem == f"{key} contains a control character"


def test_a_heartbeat_of_the_image_beside_a_labelled_check_is_named_until_a_label_decides() -> None:
    for labels, checks in (({}, 3), ({"SERVICE_CHECK_TTL": ""}, 2), ({"SERVICE_CHECK_TTL": "5s"}, 3)):
        response = recorded("web", labels)
        response["Config"]["Env"].append("SERVICE_CHECK_TTL=30s")
        group = mapped(response)
        assert (len(group.services[0][1]), "needs heartbeats" in group.problem) == (checks, not labels)


@pytest.mark.parametrize(
    ("bindings", "advice"),
    [
        ([{"HostIp": "::", "HostPort": "8081"}], "publish it without [::]"),
        ([{"HostIp": "0.0.0.0", "HostPort": ""}, {"HostIp": "::", "HostPort": "8081"}], "set containers.network"),
        (None, "mode=host"),
    ],
)
def test_a_port_that_clients_cannot_reach_is_left_out_with_advice(bindings, advice) -> None:
    response = recorded("web", {"com.docker.swarm.service.id": "s"})
    response["NetworkSettings"] = {"Ports": {"80/tcp": bindings}, "Networks": {"ingress": {"IPAddress": "10.0.9.2"}}}
    group = mapped(response)
    assert (addresses_of(group), advice in group.problem) == ([], True)
