"""PostgreSQL servers that Patroni makes a cluster: one leads, the others copy it."""

import json
import os
import pwd
import signal
import subprocess
import tempfile
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import httpx
import pytest
import yaml

from tests.support.ports import free_port
from tests.support.users import as_user

from ...process.harness.http import PLAIN

IS_ROOT: Final = os.geteuid() == 0
DIRECTORY: Final = Path(os.environ.get("ROSTRA_PATRONI") or ("/opt/rostra-patroni" if IS_ROOT else Path.home() / ".cache/rostra-patroni"))
USER: Final = "postgres"
"""Whom the processes belong to if the tests run as root, which PostgreSQL refuses."""
TTL_S: Final = 20
"""The shortest that Patroni accepts. After it another member leads."""


def binaries() -> Path:
    """The directory of PostgreSQL's programs. Skips the test if something is missing."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin"))
    if not found or not (DIRECTORY / "bin/patroni").exists():
        pytest.skip(f"needs PostgreSQL and Patroni: {Path(__file__).parent / 'install'}")
    return found[-1]


class Member:
    """One PostgreSQL server with its Patroni, which asks the agent at ``consul`` who leads."""

    def __init__(self, directory: Path, name: str, host: str, consul: str, api_port: int = 0) -> None:
        self.name = name
        self._directory = directory
        self._binaries = binaries()
        self._host, self._port = host, free_port(host)
        self._api = f"{host}:{api_port or free_port(host)}"
        self._config = directory / f"{name}.json"
        self._config.write_text(json.dumps(self._settings(consul)))
        self._process: subprocess.Popen[bytes] | None = None

    def _settings(self, consul: str) -> Mapping[str, Any]:
        host, port = consul.split(":")
        address = f"{self._host}:{self._port}"
        parameters = {"unix_socket_directories": str(self._directory), "fsync": "off", "shared_buffers": "8MB"}
        return {
            "scope": "demo",
            "name": self.name,
            "restapi": {"listen": self._api, "connect_address": self._api},
            "consul": {"host": host, "port": int(port), "register_service": True},
            "bootstrap": {
                "dcs": {"ttl": TTL_S, "loop_wait": 1, "retry_timeout": 5, "postgresql": {"parameters": parameters}},
                "initdb": [{"encoding": "UTF8"}, {"auth": "trust"}, "no-sync"],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self._directory / self.name),
                "bin_dir": str(self._binaries),
                "pgpass": str(self._directory / f"{self.name}.pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "copier"}},
                "pg_hba": ["local all all trust", "host all all 127.0.0.0/8 trust", "host replication copier 127.0.0.0/8 trust"],
            },
        }

    def configure(self, recipe: str, **times_s: int) -> None:
        """Takes the lines of ``rostra grant`` in place of its own, but keeps its agent. ``times_s`` replace Patroni's times."""
        own = json.loads(self._config.read_text())
        settings = own | yaml.safe_load(recipe)
        settings["consul"]["host"] = "{host}:{port}".format(**own["consul"])
        settings["bootstrap"]["dcs"] |= times_s
        self._config.write_text(json.dumps(settings))

    def start(self) -> None:
        environment = {"PATH": os.defpath, "HOME": str(self._directory), "LANG": "C.UTF-8"}
        command = [*(as_user(USER) if IS_ROOT else ()), DIRECTORY / "bin/patroni", self._config]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(command, stdout=log, stderr=log, cwd=self._directory, env=environment)

    @property
    def log(self) -> Path:
        return self._directory / f"{self.name}.log"

    def kill(self) -> None:
        """Ends Patroni, then PostgreSQL, with SIGKILL."""
        if self._process is None:
            return
        self._process.kill()
        self._process.wait()
        try:
            postmaster = int((self._directory / self.name / "postmaster.pid").read_text().split()[0])
            os.kill(postmaster, signal.SIGKILL)
        except FileNotFoundError, ProcessLookupError:
            pass  # it had not started, or has ended

    def cluster(self) -> Mapping[str, tuple[str, str]]:
        """Role and state of each member, as this one knows them."""
        members = httpx.get(f"http://{self._api}/cluster", timeout=10, **PLAIN).json()["members"]
        return {member["name"]: (member["role"], member["state"]) for member in members}

    def switch_to(self, other: Member) -> None:
        """Asks this member, which leads, to step down."""
        wish = {"leader": self.name, "candidate": other.name}
        response = httpx.post(f"http://{self._api}/switchover", json=wish, timeout=60, **PLAIN)
        assert response.status_code == httpx.codes.OK, response.text

    def query(self, sql: str) -> str:
        """The result as ``psql`` prints it. Raises ``OSError`` if the server refuses."""
        words = [self._binaries / "psql", "-h", self._host, "-p", str(self._port), "-U", "postgres", "-Atqc", sql]
        run = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
        if run.returncode:
            raise OSError(run.stderr)
        return run.stdout.strip()


@contextmanager
def members(consul: str | Sequence[str], hosts: Sequence[str], api_port: int = 0) -> Generator[Sequence[Member]]:
    """One on each host, not started yet; killed at the end. Their logs are added to whatever goes wrong. ``consul`` is the agent of
    all, or one agent for each."""
    agents = [consul] * len(hosts) if isinstance(consul, str) else consul
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="patroni-", ignore_cleanup_errors=True)))
        if IS_ROOT:
            os.chown(directory, pwd.getpwnam(USER).pw_uid, -1)
        every = [Member(directory, f"p{number}", host, agents[number - 1], api_port) for number, host in enumerate(hosts, 1)]
        for member in every:
            stack.callback(member.kill)
        try:
            yield every
        except BaseException as error:
            for member in every:
                if member.log.exists():
                    error.add_note(f"--- {member.name}\n{member.log.read_text()[-5000:]}")
            raise
