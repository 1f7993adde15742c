"""The tested releases of Spring Cloud Consul, and the JVMs that run the application in ``probe``."""

import itertools
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import httpx

from tests.interop.sdks.toolchains import java, maven_project
from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import PLAIN
from tests.process.harness.program import Program
from tests.process.harness.running import Running
from tests.support.ports import free_port
from tests.support.pressure import stretched
from tests.support.waiting import eventually

PROBE = Path(__file__).with_name("probe")


@dataclass(frozen=True)
class Client:
    """One build of the probe."""

    version: str
    """Of Spring Cloud Consul. The release train ``cloud`` selects it."""
    boot: str
    cloud: str
    profile: str = ""
    """The Maven profile that adds a library: ``apache`` or ``bus``."""

    def __str__(self):
        return f"{self.version}-{self.profile}" if self.profile else self.version

    def build(self):
        """Returns the class path."""
        profile = [f"-P{self.profile}"] if self.profile else []
        target = maven_project(PROBE, f"-Dspring-boot.version={self.boot}", f"-Dspring-cloud.version={self.cloud}", *profile) / "target"
        versions = {jar.stem.rpartition("-")[2] for jar in target.glob("dependency/spring-cloud-*consul*.jar")}
        assert versions == {self.version}
        return f"{target}/classes:{target}/dependency/*"


# The older release lines handle errors differently, and applications on Spring Boot 3.5 and 4.1 cannot use a newer one.
SPRING_4_3 = Client("4.3.0", boot="3.5.16", cloud="2025.0.0")
SPRING_5_0 = Client("5.0.5", boot="4.1.4", cloud="2025.1.5")
SPRING_5_1 = Client("5.1.1", boot="4.2.1", cloud="2026.0.1")
RELEASES = (SPRING_4_3, SPRING_5_0, SPRING_5_1)
WITH_APACHE = (replace(SPRING_5_0, profile="apache"), replace(SPRING_5_1, profile="apache"))
WITH_BUS = replace(SPRING_4_3, profile="bus")


class StartError(Exception):
    """The application did not start. The text has the Java exception and its causes."""


class Jvm:
    """A running ``probe.Host``."""

    def __init__(self, client, directory):
        port = free_port()
        self.process = Running(Program(java("-cp", client.build(), "probe.Host")), directory, [str(port)])
        self._url = f"http://127.0.0.1:{port}"
        self._numbers = itertools.count()
        self.process.wait_for_line("is listening", SOON_S)

    @contextmanager
    def application(self, properties):
        """Runs an application until the end of the block. Raises ``StartError`` if it does not start."""
        url = f"{self._url}/{next(self._numbers)}"
        arguments = "\n".join(f"--{name}={value}" for name, value in properties.items())
        application = Application(properties, self.process)
        response = httpx.put(url, content=arguments, timeout=stretched(SOON_S), **PLAIN)
        if response.is_error:
            raise StartError(response.text)
        try:
            yield application
        except BaseException as error:
            error.add_note("\n".join(application.warnings[-20:]))
            raise
        finally:
            if self.process.is_running:
                httpx.delete(url, timeout=stretched(SOON_S), **PLAIN).raise_for_status()


class Application:
    """The HTTP endpoints and the log of one probe."""

    def __init__(self, properties, process):
        self.name = properties["spring.application.name"]
        self.address = properties["server.address"]
        self.port = properties["server.port"]
        self.default_id = f"{self.name}-{self.port}"
        self._process = process
        self._first_line = len(process.lines)

    @property
    def log(self):
        """The output of the whole JVM since this application's start."""
        return self._process.lines[self._first_line :]

    @property
    def warnings(self):
        """Includes errors. Omits heartbeats of other services, because the last one can overlap with their shutdown."""
        lines = [line for line in self.log if line.startswith(("WARN ", "ERROR "))]
        return [line for line in lines if self.name in line or "Unknown check" not in line]

    @property
    def refused_heartbeats(self):
        return sum(f'Unknown check "service:{self.default_id}"' in line for line in self.warnings)

    def wait_for_refused_heartbeats(self):
        """Waits for two more, so the application has had its chance to react to the first."""
        before = self.refused_heartbeats
        eventually(lambda: self.refused_heartbeats >= before + 2, SOON_S, "two heartbeats fail")

    def request(self, method, path, body=None):
        return httpx.request(method, f"http://{self.address}:{self.port}{path}", json=body, timeout=stretched(SOON_S), **PLAIN)

    def get(self, path):
        return self.request("GET", path).raise_for_status().json()

    def setting(self, name):
        return self.get(f"/properties/{name}")["value"]

    def set_ready(self, *, ready):
        self.request("PUT", f"/readiness/{'ACCEPTING_TRAFFIC' if ready else 'REFUSING_TRAFFIC'}").raise_for_status()


def wait_for_poll(watch, *applications):
    """Waits until each application's watch, ``config`` or ``catalog``, has completed a poll that started after this call."""

    def polls():
        return [application.get(f"/polls/{watch}") for application in applications]

    before = polls()
    eventually(lambda: all(now >= then + 2 for now, then in zip(polls(), before, strict=True)), SOON_S, f"the {watch} watch polls")
