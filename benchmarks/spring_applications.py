"""The Spring applications of ``spring_failures.py``: a caller, and the instances of the service that it calls."""

import signal
import time
from collections.abc import Generator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from fleet_cluster import PORTS, START_S
from spring_cluster import Process

from tests.interop.sdks import toolchains
from tests.process.harness.http import Api
from tests.support.pressure import stretched
from tests.support.waiting import eventually

PROJECT: Final = Path(__file__).with_name("spring")
CALLER_PORT: Final = 9000
INSTANCE_PORTS: Final = (9001, 9002, 9003, 9004)
CHECK_INTERVAL_S: Final = 1.0
"""As in ``application.properties``."""
POLL_S: Final = 0.005


@dataclass(frozen=True)
class Application:
    port: int
    process: Process
    api: Api
    access_log: Path

    def wait_until_up(self) -> None:
        def is_up() -> bool:
            self.process.check()
            return self.api.get("/actuator/health").is_success

        eventually(is_up, START_S, f"the application on port {self.port} is up")

    def wait_for_check(self) -> None:
        """Returns as soon as the application has responded to the next health check."""
        deadline = time.monotonic() + stretched(START_S)
        with self.access_log.open() as log:
            log.read()
            while "/actuator/health" not in log.read():
                if time.monotonic() > deadline:
                    raise TimeoutError(f"nothing checks the application on port {self.port}")
                time.sleep(POLL_S)


def build(version: str) -> str:
    """Builds the application with this version of Spring Cloud Consul, and returns its class path."""
    target = toolchains.maven_project(PROJECT, f"-P{version}") / "target"  # type: ignore[no-untyped-call]
    return f"{target}/application.jar:{target}/dependency/*"


@contextmanager
def applications(class_path: str, host: str, token: str, directory: Path) -> Generator[Sequence[Application]]:
    """Yields the caller, followed by the instances. They are not started yet, and use the agent at ``host``."""
    directory.mkdir()
    with ExitStack() as stack:

        def prepare(name: str, port: int) -> Application:
            properties = {
                "spring.application.name": name,
                "spring.cloud.consul.host": host,
                "spring.cloud.consul.port": PORTS.http,
                "spring.cloud.consul.discovery.acl-token": token,
                "spring.cloud.consul.discovery.register": port != CALLER_PORT,
                "server.address": host,
                "server.port": port,
                "server.tomcat.basedir": directory / str(port),
            }
            arguments = [f"--{key}={value}" for key, value in properties.items()]
            command = toolchains.java("-cp", class_path, "benchmark.Application", *arguments)  # type: ignore[no-untyped-call]
            process = Process(command, directory / f"{name}-{port}.log")
            stack.callback(process.stop, signal.SIGKILL)
            api = stack.enter_context(closing(Api(f"{host}:{port}")))
            return Application(port, process, api, directory / str(port) / "logs/access_log.log")

        yield [prepare("caller", CALLER_PORT), *(prepare("web", port) for port in INSTANCE_PORTS)]
