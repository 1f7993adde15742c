"""The judge of labels: one Traefik reads an engine with its Docker provider, and another one through rostra.

Each request must have the same result in both, or the status must name the container with the way out.
"""

import contextlib
import itertools
import json
import re
import socket
from collections.abc import Generator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, Protocol
from urllib.parse import urlsplit

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ...process.harness.http import Api
from ...process.harness.program import Program
from ...process.harness.running import Running
from .label_cases import SLOTS, Box, Case
from .label_engine import PRIVATE, Listeners
from .programs import LIMIT_S, Daemon

type Results = dict[str, set[str]]
"""The different answers to each request."""

TOKEN: Final = "3f0c7a1e-52d4-4b69-8a37-c19e6d2b7f05"
ACL: Final = {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": TOKEN, "agent": TOKEN}}


class Engine(Protocol):
    listeners: Listeners
    socket: Path
    machines: list[tuple[str, Path]]

    @property
    def is_followed(self) -> bool: ...

    def start(self, boxes: Sequence[Box]) -> None: ...

    def clear(self) -> None: ...


class Proxy(Daemon):
    """A Traefik with one provider, and those in ``further``."""

    def __init__(self, name: str, host: str) -> None:
        super().__init__("traefik", name, f"{host}:8000")
        self._host = host
        self.further: dict[str, object] = {}

    def start(self, provider: str, settings: Mapping[str, object]) -> None:
        streams = {f"{each}{slot}": {"address": f"{self._host}:{7000 + slot}/{each}"} for each in ("tcp", "udp") for slot in range(SLOTS)}
        config = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"web": {"address": f"{self._host}:8000", "asDefault": True}, **streams},
            "providers": {"providersThrottleDuration": "10ms", provider: {"exposedByDefault": False, **settings}, **self.further},
        }
        self._launch("--configFile", self._write("traefik.yaml", json.dumps(config)))

    def results(self, requests: Sequence[str], repeats: int) -> Results:
        first = {each: self.ask(each) for each in requests}
        return {
            each: {response, *(self.ask(each) for _ in range(repeats if response.startswith("200") else 0))}
            for each, response in first.items()
        }

    def ask(self, request: str) -> str:
        """Returns the status, the listener and the path that it got, and the headers that middlewares have added to the response."""
        url = urlsplit(request)
        is_http = url.scheme == "http"
        with socket.socket(type=socket.SOCK_DGRAM if url.scheme == "udp" else socket.SOCK_STREAM) as client:
            client.settimeout(stretched(2.0))
            try:
                client.connect((self._host, 8000 if is_http else 7000 + int(url.path)))
                client.sendall(f"GET {url.path if is_http else '/'} HTTP/1.0\r\nHost: {url.netloc}\r\n\r\n".encode())
                if url.scheme == "udp":
                    return f"200 {client.recv(1000).decode()}"
                head, _, body = b"".join(iter(lambda: client.recv(1 << 16), b"")).decode().partition("\r\n\r\n")
            except OSError:
                return "no answer"
        added = [line for line in head.splitlines()[1:] if not line.startswith(("Date", "Con", "Api-", "X-Content-Type"))]
        return " ".join([head[9:12], *sorted(added), body.strip()])


class Judge:
    """Create it before the test gets a network interface."""

    def __init__(self, name: str = "judge") -> None:
        self.direct = Proxy(f"{name}-docker", "127.0.1.1")
        self.through = Proxy(f"{name}-rostra", "127.0.1.2")
        self._rounds = itertools.count()

    @contextlib.contextmanager
    def running(self, engine: Engine, *programs: Program) -> Generator[None]:
        """Runs one agent on each machine, with access control. The first is the server."""
        self._engine = engine
        server = engine.machines[0][0]
        with contextlib.ExitStack() as stack, self.direct, self.through, contextlib.closing(Api(f"{server}:8500")) as self.api:
            for number, (program, (address, path)) in enumerate(zip(programs, engine.machines, strict=True)):
                directory = self.through.directory / f"n{number}"
                directory.mkdir()
                settings = {"acl": ACL, "containers": {"token": TOKEN}, "performance": {"raft_multiplier": 1}}
                (directory / "agent.json").write_text(json.dumps(settings))
                flags = [f"-node=n{number}", f"-bind={address}", f"-client={address}", f"-config-file={directory}/agent.json"]
                flags += [f"-retry-join={server}", "-retry-interval=1s"] if number else ["-server", "-bootstrap"]
                with_engine = replace(program, environment={**program.environment, "DOCKER_HOST": f"unix://{path}"})
                stack.callback(Running(with_engine, directory, ["agent", "-containers", f"-data-dir={directory}/data", *flags]).kill)
            self.api.act_for(TOKEN)
            eventually(lambda: len(self.api.get("/v1/catalog/nodes").json()) == len(programs), LIMIT_S, "the agents are registered")
            self.direct.start("docker", {"endpoint": f"unix://{engine.socket}"})
            self.through.start("consulCatalog", {"endpoint": {"address": f"{server}:8500", "token": TOKEN}, "refreshInterval": "400ms"})
            eventually(lambda: engine.is_followed, LIMIT_S, "all read the events")
            yield

    def judge(self, case: Case) -> tuple[Results, Results]:
        """Returns the results of the Docker provider, and those through rostra. Raises ``AssertionError`` if they break the rule."""
        self.start(case)
        return eventually(lambda: self._compare(case), LIMIT_S, "both providers agree")

    def start(self, case: Case) -> None:
        """Returns when both proxies know a container that has started after those of the case, on each machine."""
        self._engine.clear()
        self._engine.start(case.boxes)
        for machine in range(len(self._engine.machines)):
            name = f"last{next(self._rounds)}"
            labels = {"traefik.enable": "true", "SERVICE_NAME": name, f"traefik.http.routers.{name}.rule": f"Host(`{name}.example`)"}
            self._engine.start([Box(name, labels, {"80/tcp": "0.0.0.0"}, machine=machine)])
            for proxy in (self.direct, self.through):
                eventually(lambda proxy=proxy, name=name: name in proxy.ask(f"http://{name}.example/"), LIMIT_S, f"{proxy.name} knows all")

    def results(self, case: Case) -> tuple[Results, Results]:
        """Also asks for the name of each service: Traefik makes up such a route for an instance without a router."""
        invented = [f"http://{name.replace('_', '-')}/" for name in self.api.get("/v1/catalog/services").json() if "last" not in name]
        direct, through = (each.results([*case.served, *case.others, *invented], len(case.boxes)) for each in (self.direct, self.through))
        return {request: {each.removesuffix(PRIVATE) for each in responses} for request, responses in direct.items()}, through

    def status(self, subject: str = "sources") -> str:
        verdicts = self.api.get("/v1/console/status").json()["verdicts"]
        return "".join(f"{each['text']} {each['advice']}" for each in verdicts if each["subject"] == subject)

    def _compare(self, case: Case) -> tuple[Results, Results]:
        direct, through = self.results(case)
        unserved = [request for request in case.served if not all(each.startswith(("200", "401", "418")) for each in direct[request])]
        assert not unserved, f"the Docker provider does not serve {unserved}"
        odd, status = case.odd, self.status()
        for request, responses in through.items():
            if odd and request in odd.requests:
                assert all(odd.project in each for each in responses if each.startswith("200")), (
                    f"{request} reaches a stranger: {responses}"
                )
            else:
                assert responses == direct[request], f"{request} has another result: {sorted(responses)}, not {sorted(direct[request])}"
        named = set(re.findall(r"container (\S+): ", status))
        if odd:
            assert odd.name in named, f"the status does not name {odd.name}: {status}"
            assert odd.way_out in status, f"the status lacks {odd.way_out}: {status}"
        assert all(odd and odd.project in each for each in named), f"a false alarm: {status}"
        checked = set(self._engine.listeners.checked)
        unchecked = {each for each in checked if each.removesuffix(PRIVATE) not in checked and not (odd and odd.project in each)}
        assert not unchecked, f"only the Docker provider checks {unchecked}"
        return direct, through
