"""The programs of ``./install`` in an ``@isolated`` test. Each can be stopped, and started again on the same data.

Each is a context manager: it runs from ``start`` until the end of the block, and its log is added to whatever goes wrong there.
"""

import json
import os
import pwd
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Any, Final, NamedTuple, Self

import httpx
import yaml

from rostra.cli.acl.programs import PLACEHOLDER, Recipe, recipe_of
from rostra.client.settings import AgentAddress
from tests.support.pressure import stretched
from tests.support.users import as_user
from tests.support.waiting import eventually

from ...process.harness.http import PLAIN, Json
from .isolation import BINARIES, ROOT, own_directory

AGENT: Final = "127.0.0.1:8500"
LIMIT_S: Final = 60.0
USER: Final = "nobody"
"""As root, Nomad would manage the cgroups of the machine."""
QUIET: Final = {
    "CHECKPOINT_DISABLE": "1",
    "AWS_EC2_METADATA_DISABLED": "true",
    "SNOWFLAKE_DISABLE_PLATFORM_DETECTION": "true",
    "DBUS_SESSION_BUS_ADDRESS": "disabled:",
}
"""Against update checks, probes for cloud metadata, and a D-Bus that would be started."""
WEB_JOB: Final = Path(__file__).with_name("web.nomad").read_text()
"""The service ``web``, with a check. It serves the value of the key ``colour``."""


def recipe(program: str, agent: str = AGENT, token: str = "") -> Recipe:
    """What ``rostra grant -program`` prints, with this token."""
    found = recipe_of(program, {}, AgentAddress(agent, is_tls_required=False))
    return found._replace(settings=found.settings.replace(PLACEHOLDER, token))


def from_guide(words: str) -> str:
    """The one block of the guide to programs that has these words."""
    blocks = re.findall(r"(?ms)^```\w+\n(.*?)^```", (ROOT / "docs/guides/operate/programs.md").read_text())
    (found,) = (block for block in blocks if words in block)
    return str(found)


class Apart(NamedTuple):
    """Where a program runs if its test is not ``@isolated``."""

    directory: Path
    """Every user must be able to enter it."""
    namespace: str
    """A network namespace without a route to other machines."""


class Daemon:
    """A program with a directory of its own and an HTTP API at ``address``."""

    def __init__(self, program: str, name: str, address: str, apart: Apart | None = None) -> None:
        self._command = [*(("ip", "netns", "exec", apart.namespace) if apart else ()), *as_user(USER), str(BINARIES / program)]
        self.name = name
        self.directory = (apart.directory if apart else own_directory()) / name
        self.directory.mkdir()
        os.chown(self.directory, pwd.getpwnam(USER).pw_uid, -1)
        self.log = self.directory / "log"
        self.http = httpx.Client(base_url=f"http://{address}", timeout=stretched(LIMIT_S), **PLAIN)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.stop(signal.SIGKILL)
        self.http.close()
        if error is not None and self.log.exists():
            error.add_note(f"--- {self.name}\n{self.log.read_text(errors='replace')[-6000:]}")

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        """Returns when the process has ended. Nomad's tasks go on."""
        if self._process is not None:
            self._process.send_signal(number)
            self._process.wait(stretched(LIMIT_S))
            self._process = None

    def call(self, method: str, path: str, body: Json = None) -> Json:
        """Returns the JSON of a response, which must be a success."""
        response = self.http.request(method, path, json=body)
        assert response.is_success, f"{self.name}: {method} {path}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    def command(self, *arguments: str, variables: Mapping[str, str] | None = None) -> str:
        """Runs a command of the program, which must succeed, and returns its output."""
        words = [*self._command, *arguments]
        done = subprocess.run(words, capture_output=True, text=True, timeout=stretched(LIMIT_S), check=False, **self._confined(variables))
        assert done.returncode == 0, done.stdout + done.stderr
        return str(done.stdout)

    def _launch(self, *arguments: str, variables: Mapping[str, str] | None = None) -> None:
        assert self._process is None, f"{self.name} runs"
        words = [*self._command, *arguments]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(words, stdout=log, stderr=log, **self._confined(variables))

    def _write(self, name: str, text: str) -> str:
        path = self.directory / name
        path.write_text(text)
        path.chmod(0o644)
        return str(path)

    def _confined(self, variables: Mapping[str, str] | None = None) -> Mapping[str, Any]:
        environment = {"PATH": os.defpath, "HOME": str(self.directory), "TMPDIR": str(self.directory), **QUIET, **(variables or {})}
        return {"env": environment, "cwd": self.directory, "stdin": subprocess.DEVNULL}


class Nomad(Daemon):
    """A server that is also a client. With ``identities``, tasks and services log in for tokens of their own; else tasks have none."""

    def __init__(self, token: str = "", *, identities: bool = False, host: str = "127.0.0.1", name: str = "nomad") -> None:
        super().__init__("nomad", name, f"{host}:4646")
        self._host = host
        self._token = token
        self._identities = identities

    def start(self, agent: str = AGENT) -> None:
        """Returns when the node takes jobs."""
        consul = recipe("nomad", agent, self._token).settings
        if not self._identities:
            consul = re.sub(".*_identity.*", "", consul)
        # Without `options`, Nomad asks the metadata addresses of clouds, and Docker's socket.
        config = f"""
            name                 = "{self.name}"
            bind_addr            = "{self._host}"
            disable_update_check = true
            advertise {{ http = "{self._host}", rpc = "{self._host}", serf = "{self._host}" }}
            server {{ enabled = true, bootstrap_expect = 1 }}
            client {{
              enabled           = true
              network_interface = "lo"
              cpu_total_compute = 8000
              options = {{ "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean", "driver.allowlist" = "raw_exec" }}
            }}
            plugin "raw_exec" {{ config {{ enabled = true }} }}
            telemetry {{ prometheus_metrics = true }}
            {consul}
        """
        arguments = ("agent", "-config", self._write("nomad.hcl", config), "-data-dir", str(self.directory / "data"))
        is_new = not self.log.exists()
        self._launch(*arguments)
        if is_new:  # The client may ask the server before that has made its keys. It would ask again only after 15 to 30 s.
            eventually(lambda: "initialized keyring" in self.log.read_text(errors="replace"), LIMIT_S, "Nomad has made its keys")
            if "keyring has not been initialized" in self.log.read_text(errors="replace"):
                self.stop(signal.SIGKILL)
                self._launch(*arguments)
        eventually(lambda: [node["Status"] for node in self.call("GET", "/v1/nodes")] == ["ready"], LIMIT_S, "Nomad's node is ready")

    def set_up_identities(self, management_token: str) -> str:
        """``nomad setup consul``, for the default addresses of Nomad and the agent."""
        return self.command("setup", "consul", "-y", variables={"CONSUL_HTTP_TOKEN": management_token})

    def run(self, job: str = WEB_JOB) -> None:
        """Submits a job, or a new version of it."""
        self.call("POST", "/v1/jobs", {"Job": self.call("POST", "/v1/jobs/parse", {"JobHCL": job})})

    def allocations(self, job: str = "web") -> Sequence[Json]:
        """The running ones."""
        return [each for each in self.call("GET", f"/v1/job/{job}/allocations") if each["ClientStatus"] == "running"]


class Vault(Daemon):
    """A server that stores its data through the agent, and registers itself there. ``root`` and ``key`` are known after ``initialize``."""

    def __init__(self, token: str = "", *, host: str = "127.0.0.2", name: str = "vault", apart: Apart | None = None) -> None:
        super().__init__("vault", name, f"{host}:8200", apart)
        self.host = host
        self._token = token
        self.key = self.root = ""

    def start(self, agent: str = AGENT, *, prefix: str = "vault", session_ttl_s: int = 10, lock_wait_s: int = 3) -> None:
        """Returns when it answers. It is sealed then."""
        storage, registration = recipe("vault", agent, self._token).settings.splitlines()
        config = f"""
            disable_mlock = true
            api_addr      = "http://{self.host}:8200"
            listener "tcp" {{ address = "{self.host}:8200", tls_disable = true }}
            {storage.removesuffix("}")}, path = "{prefix}/", session_ttl = "{session_ttl_s}s", lock_wait_time = "{lock_wait_s}s" }}
            {registration}
        """
        self._launch("server", "-config", self._write("vault.hcl", config))
        eventually(lambda: self.call("GET", "/v1/sys/seal-status"), LIMIT_S, "Vault answers")

    def start_in_memory(self) -> None:
        """Starts a server that is unsealed and does not use the agent."""
        self.root = "root"
        self._launch("server", "-dev", "-dev-no-store-token", f"-dev-root-token-id={self.root}", f"-dev-listen-address={self.host}:8200")
        self.wait_until_active()

    def initialize(self) -> None:
        made = self.call("PUT", "/v1/sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.key, self.root = made["keys"][0], made["root_token"]

    def unseal(self, like: Vault | None = None) -> None:
        """Unseals with its own key, or with that of another server. Later calls have the root token."""
        if like is not None:
            self.key, self.root = like.key, like.root
        assert not self.call("PUT", "/v1/sys/unseal", {"key": self.key})["sealed"]
        self.http.headers["X-Vault-Token"] = self.root

    def is_active(self) -> bool:
        return self.http.get("/v1/sys/health").status_code == httpx.codes.OK

    def wait_until_active(self) -> None:
        """After a kill, the session must expire (20 s at most), and then the lock's delay (15 s)."""
        eventually(self.is_active, LIMIT_S, f"{self.name} is active")


class Templates(Daemon):
    """consul-template's engine, as ``vault agent`` has it. It renders only after a login to ``vault``."""

    def __init__(self) -> None:
        super().__init__("vault", "templates", AGENT)
        self.rendered = self.directory / "rendered"

    def start(self, vault: Vault, template: str) -> None:
        config = f"""
            vault {{ address = "http://{vault.host}:8200" }}
            auto_auth {{
              method "token_file" {{ config = {{ token_file_path = "{self._write("token", vault.root)}" }} }}
            }}
            template {{ source = "{self._write("template", template)}", destination = "{self.rendered}" }}
        """
        self._launch("agent", "-config", self._write("agent.hcl", config))


class Traefik(Daemon):
    """A proxy with routes from the catalog and from the keys below ``traefik/``. Write one such key before the start."""

    def __init__(self, token: str = "") -> None:
        super().__init__("traefik", "traefik", "127.0.0.1:8000")
        self._token = token

    def start(self, agent: str = AGENT) -> None:
        catalog = yaml.safe_load(recipe("traefik", agent, self._token).settings)["providers"]["consulCatalog"]
        config = {
            "global": {"checkNewVersion": False, "sendAnonymousUsage": False},
            "entryPoints": {"web": {"address": "127.0.0.1:8000"}},
            "providers": {
                "providersThrottleDuration": "100ms",
                "consulCatalog": {**catalog, "refreshInterval": "1h"},
                "consul": {"endpoints": [agent], "token": self._token},
            },
        }
        self._launch("--configFile", self._write("traefik.yaml", json.dumps(config)))
        eventually(lambda: self.ask("nothing").status_code == httpx.codes.NOT_FOUND, LIMIT_S, "Traefik answers")

    def ask(self, host: str, path: str = "/") -> httpx.Response:
        return self.http.get(path, headers={"Host": host})


class Prometheus(Daemon):
    """A server that scrapes every second."""

    def __init__(self) -> None:
        super().__init__("prometheus", "prometheus", "127.0.0.1:9090")

    def start(self, settings: str) -> None:
        config = self._write("prometheus.yml", f"global: {{scrape_interval: 1s}}\n{settings}")
        self._launch(f"--config.file={config}", "--web.listen-address=127.0.0.1:9090")

    def targets(self) -> Mapping[str, Json]:
        """By the address that is scraped."""
        return {each["labels"]["instance"]: each for each in self.call("GET", "/api/v1/targets")["data"]["activeTargets"]}


class RabbitMQ(Daemon):
    """A broker without listeners. All brokers share one host name, so each has its own Erlang name and port."""

    def __init__(self, number: int) -> None:
        self.host = f"127.0.0.{number}"
        super().__init__("rabbitmq-server", f"rabbit{number}", self.host)
        self._number = number

    def start(self, settings: str) -> None:
        config = f"{settings}\ncluster_formation.consul.svc_addr = {self.host}\nlisteners.tcp = none\n"
        variables = {
            "PATH": f"{BINARIES}:{os.defpath}",
            "LANG": "C.UTF-8",
            "RABBITMQ_NODENAME": f"{self.name}@localhost",
            "RABBITMQ_DIST_PORT": str(25670 + self._number),
            "RABBITMQ_CONFIG_FILE": self._write("rabbitmq.conf", config),
            "RABBITMQ_ENABLED_PLUGINS_FILE": self._write("plugins", "[rabbitmq_peer_discovery_consul]."),
            "RABBITMQ_MNESIA_BASE": str(self.directory / "data"),
            "RABBITMQ_LOG_BASE": str(self.directory),
            "RABBITMQ_LOGS": "-",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-setcookie test +S 1",
        }
        self._launch(variables=variables)
