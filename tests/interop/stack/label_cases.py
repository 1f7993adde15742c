"""Sets of containers with Traefik's labels, drawn by seed from the forms in its manual."""

import copy
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

SLOTS: Final = 4
"""Applications in a case. Each has its own entry points for TCP and UDP."""
PORT: Final = "loadbalancer.server.port"
OVERLAY: Final = "wide"


@dataclass
class Box:
    """A container. It listens on all its ``ports``."""

    name: str
    labels: dict[str, str]
    ports: dict[str, str | None]
    """By inner port, the address that it is published on; None: it is only exposed."""
    network: str = "narrow"
    holder: str = ""
    """The container whose network it uses."""
    machine: int = 0


@dataclass
class Case:
    boxes: list[Box] = field(default_factory=list)
    served: list[str] = field(default_factory=list)
    """Requests that the Docker provider must pass on: URLs, ``tcp:SLOT`` and ``udp:SLOT``."""
    others: list[str] = field(default_factory=list)
    """Further requests."""
    odd: App | None = None
    """The only application that the status may name. Only its requests may have another result."""


class App:
    """A service of a Compose project, with one router and one published port. The forms below change it."""

    def __init__(self, rng: random.Random, slot: int, service: str = "app") -> None:
        self.rng = rng
        self.slot = slot
        self.service = service
        self.project = ("blog", "wiki", "my_shop", "bills")[slot]
        self.name = f"{self.project}-{service}-1"
        self.pool = f"{service}-{self.project}".replace("_", "-")
        self.replicas = rng.choice((1, 1, 2, 3))
        self.box = Box("", {"com.docker.compose.project": self.project, "com.docker.compose.service": service}, {"80/tcp": "0.0.0.0"})
        self.helpers: list[Box] = []
        self.requests: list[str] = []
        self.way_out = ""
        self.label("enable", rng.choice(("true", "True")))
        self.router = self.route("main")

    def label(self, key: str, value: object) -> None:
        self.box.labels[f"traefik.{key}"] = str(value)

    def route(self, name: str) -> str:
        self.label(f"http.routers.{name}{self.slot}.rule", f"Host(`{name}{self.slot}.example`)")
        self.requests.append(f"http://{name}{self.slot}.example/")
        return f"http.routers.{name}{self.slot}"

    def serve(self, name: str, port: int, protocol: str = "http") -> str:
        name += str(self.slot)
        self.label(f"{protocol}.services.{name}.{self.rng.choice((PORT, 'loadBalancer.server.Port'))}", port)
        self.box.ports[f"{port}/{'udp' if protocol == 'udp' else 'tcp'}"] = "0.0.0.0"
        return name

    def refer(self, name: str) -> str:
        return name + self.rng.choice(("", "@docker"))

    def boxes(self) -> list[Box]:
        replicas = [copy.deepcopy(self.box) for _ in range(self.replicas)]
        for number, each in enumerate(replicas, start=1):
            each.name = f"{self.name[:-1]}{number}"
        return [*self.helpers, *replicas]


def plain(app: App) -> None:
    app.box.ports["9000/tcp"] = app.rng.choice((None, "0.0.0.0", "127.0.0.1"))


def default_service_by_name(app: App) -> None:
    app.label(f"{app.route('second')}.service", app.refer(app.pool))


def one_service(app: App) -> None:
    name = app.serve("my_site", 3000)
    app.label(f"{app.route('second')}.service", app.refer(name))


def service_with_the_catalogs_name(app: App) -> None:
    app.label(f"http.services.{app.service}.{PORT}", 80)


def service_without_port(app: App) -> None:
    app.label(f"http.services.site{app.slot}.loadbalancer.passhostheader", "false")


def two_services(app: App) -> None:
    app.label(f"{app.router}.service", app.refer(app.serve("site", 80)))
    admin = app.serve("admin", 9090)
    if app.rng.random() < 0.5:
        app.label(f"{app.route('admin')}.service", app.refer(admin))


def health_check(app: App) -> None:
    check = f"http.services.{app.serve('site', 80)}.loadbalancer.healthcheck"
    port = 80 if app.replicas > 1 else 8081
    app.box.ports[f"{port}/tcp"] = "0.0.0.0"
    for key, value in {"path": "/health", "port": port, "interval": "1s"}.items():
        app.label(f"{check}.{key}", value)


def with_tcp(app: App) -> None:
    app.label(f"tcp.routers.ssh{app.slot}.rule", "HostSNI(`*`)")
    _stream(app, "tcp", f"ssh{app.slot}", app.rng.choice((0, 22, 2222)))
    if app.rng.random() < 0.5:
        app.label(f"tcp.middlewares.few{app.slot}.inflightconn.amount", 100)
        app.label(f"tcp.routers.ssh{app.slot}.middlewares", app.refer(f"few{app.slot}"))


def with_udp(app: App) -> None:
    _stream(app, "udp", f"dns{app.slot}", app.rng.choice((80, 5353)))


def _stream(app: App, protocol: str, router: str, port: int) -> None:
    app.label(f"{protocol}.routers.{router}.entrypoints", f"{protocol}{app.slot}")
    app.requests.append(f"{protocol}:{app.slot}")
    if port:
        name = app.serve("stream", port, protocol)
        if app.rng.random() < 0.5:
            app.label(f"{protocol}.routers.{router}.service", app.refer(name))


def with_chain(app: App) -> None:
    first, second, chain = (f"{each}{app.slot}" for each in ("first", "second", "chain"))
    for name in (first, second):
        app.label(f"http.middlewares.{name}.addprefix.prefix", f"/{name}@docker")
    app.label(f"http.middlewares.{chain}.chain.middlewares", f"{app.refer(second)}, {app.refer(first)}")
    app.label(f"{app.router}.middlewares", f"{app.refer(first)},{app.refer(chain)}")


def with_password(app: App) -> None:
    app.label(f"http.middlewares.login{app.slot}.basicauth.users", "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")
    app.label(f"{app.router}.middlewares", app.refer(f"login{app.slot}"))


def with_middleware_of_another(app: App) -> None:
    name = f"proxy{app.slot}"
    labels = {
        "traefik.enable": "true",
        f"traefik.http.middlewares.{name}.addprefix.prefix": f"/{name}",
        f"traefik.http.routers.{name}.rule": f"Host(`{name}.example`)",
        f"traefik.http.routers.{name}.service": "noop@internal",
    }
    app.helpers.append(Box(name, labels, {"80/tcp": None}))
    app.requests.append(f"http://{name}.example/")
    app.label(f"{app.router}.middlewares", app.refer(name))


def with_chosen_name(app: App) -> None:
    app.box.labels["SERVICE_NAME"] = "chosen"


def with_redirected_check(app: App) -> None:
    app.box.labels |= {"SERVICE_CHECK_HTTP": "/moved", "SERVICE_CHECK_INTERVAL": "1s"}


def in_overlay(app: App) -> None:
    app.box.network = OVERLAY
    app.box.ports = dict.fromkeys(app.box.ports)
    app.label("docker.network", OVERLAY)


def without_compose(app: App) -> None:
    app.replicas = 1
    app.box.labels = {key: value for key, value in app.box.labels.items() if "compose" not in key}


def behind_vpn(app: App) -> None:
    app.replicas = 1
    app.serve("site", 8080)
    app.helpers.append(Box(f"vpn{app.slot}", {}, app.box.ports))
    app.box.holder, app.box.ports = f"vpn{app.slot}", {"8080/tcp": None}


def unpublished(app: App) -> str:
    app.box.ports["80/tcp"] = None
    app.label("docker.network", "narrow")
    return 'containers.network = "narrow"'


def on_loopback(app: App) -> str:
    app.box.ports["80/tcp"] = "127.0.0.1"
    return "publish it without 127.0.0.1"


def lower_port_exposed(app: App) -> str:
    app.box.ports["70/tcp"] = None
    return f"set traefik.http.services.{app.pool}.{PORT}"


def without_rule(app: App) -> str:
    del app.box.labels[f"traefik.{app.router}.rule"]
    app.requests += [f"http://{app.pool}/", f"http://{app.service.replace('_', '-')}/"]
    return f"set traefik.http.routers.{app.pool}.rule"


def chosen_name_without_rule(app: App) -> str:
    without_rule(app)
    app.box.labels["SERVICE_NAME"] = "ruleless"
    app.requests.append("http://ruleless/")
    return "set traefik.http.routers.ruleless.rule"


def undecided_router(app: App) -> str:
    app.serve("site", 80)
    app.serve("admin", 9090)
    return f"set traefik.{app.router}.service"


def check_ports_of_replicas(app: App) -> str:
    app.replicas = 1
    health_check(app)
    app.replicas = 2
    return "the same published port for checks"


type Form = Callable[[App], None]
BASES: Final = (
    plain, plain, default_service_by_name, one_service, service_with_the_catalogs_name, service_without_port, two_services, health_check,
    without_compose, behind_vpn,
)  # fmt: skip
MIDDLEWARES: Final = (with_chain, with_password, with_middleware_of_another)
EXTRAS: Final = (with_tcp, with_udp, with_chosen_name, in_overlay)
ODD: Final = (
    unpublished,
    on_loopback,
    lower_port_exposed,
    without_rule,
    undecided_router,
    check_ports_of_replicas,
    chosen_name_without_rule,
)


def drawn(seed: int) -> Case:
    rng = random.Random(seed)
    apps = [App(rng, slot, rng.choice(("app", "app", "my_app"))) for slot in range(SLOTS)]
    for app in apps:
        if app.slot == 0 and seed % 2:
            app.way_out = ODD[seed // 2 % len(ODD)](app)
            continue
        base = rng.choice(BASES)
        extras = [each for each in EXTRAS if rng.random() < 0.3 and base is not behind_vpn]
        for form in (base, *rng.sample(MIDDLEWARES, rng.randrange(2)), *extras):
            form(app)
    return case_of(*apps)


def written(*forms: tuple[Form, ...], replicas: int = 2) -> Case:
    """Has one application for each tuple. All are called ``app``."""
    apps = [App(random.Random(slot), slot) for slot in range(len(forms))]
    for app, own in zip(apps, forms, strict=True):
        app.replicas = replicas
        for form in own:
            form(app)
    return case_of(*apps)


def case_of(*apps: App) -> Case:
    case = Case()
    for app in apps:
        case.boxes += app.boxes()
        (case.others if app.way_out else case.served).extend(app.requests)
        case.odd = app if app.way_out else case.odd
    return case
