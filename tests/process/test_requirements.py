"""The requirements of the wheel: they leave an application's packages alone, they resolve everywhere, and their lower bounds are true."""

import json
import os
import re
import subprocess
import sys
import threading
import tomllib
from contextlib import contextmanager
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path

import grpc
import jwt
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from rostra.common.rpc.caller import TOKEN_KEY
from rostra.v1 import catalog_pb2, catalog_pb2_grpc
from tests.support.lock import LOCK
from tests.support.pressure import stretched
from tests.support.proxies import with_proxies
from tests.support.waiting import eventually
from tests.support.wake_ups import unread_wake_ups
from tests.unit.catalog.acl.logins.credentials import CURVE, ED25519, RSA, STRANGER, pem, signed

from .harness.defaults import SOON_S
from .harness.machines import site_in
from .harness.program import Program

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
UV = (sys.executable, "-m", "uv", "--no-progress")
CONDA = Path(os.environ.get("ROSTRA_CONDA") or Path.home() / ".cache/rostra-conda", "bin", "python")
APPLE_SILICON = "aarch64-apple-darwin"
APPLICATION = ("fastapi", "uvicorn", "opentelemetry-exporter-otlp==1.45.0", "protobuf==7.35.1", "google-cloud-pubsub")
"""The packages of an application, which has the oldest OpenTelemetry and protobuf that rostra accepts."""
SIGNING_KEYS = {"ES256": CURVE, "RS256": RSA, "EdDSA": ED25519}
EVERY_MODULE = """\
import importlib, pkgutil, rostra
for module in pkgutil.walk_packages(rostra.__path__, "rostra."):
    if not module.name.startswith(("rostra.testing", "rostra.client")) and not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""


@pytest.fixture(autouse=True)
def oldest_macos(monkeypatch):
    monkeypatch.setenv("MACOSX_DEPLOYMENT_TARGET", "15.0")  # docs/guides/operate/installation.md


def run(*command: str | Path, text: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=text, env=with_proxies(), capture_output=True, text=True, timeout=stretched(280), check=False)


def must(*command: str | Path, text: str = "") -> str:
    done = run(*command, text=text)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def environment_with(directory: Path, *requirements: str | Path, python: str | Path = sys.executable) -> Path:
    """Returns the Python of a new environment."""
    must(*UV, "venv", f"--python={python}", directory)
    must(*UV, "pip", "install", f"--python={directory}", "--only-binary=:all:", *requirements)
    return directory / "bin" / "python"


def versions_in(python: Path) -> dict[str, Version]:
    listed = json.loads(must(*UV, "pip", "list", f"--python={python}", "--format=json"))
    return {canonicalize_name(each["name"]): Version(each["version"]) for each in listed}


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    pytest.importorskip("uv")
    probe = run(*UV, "pip", "compile", "--no-cache", "-", text="sortedcontainers")
    if probe.returncode != 0:
        pytest.skip(f"needs a package index: {probe.stderr}")
    directory = tmp_path_factory.mktemp("wheel")
    must(*UV, "build", "--wheel", f"--python={sys.executable}", "--no-build-isolation", f"--out-dir={directory}", ROOT)
    return next(directory.glob("*.whl"))


def test_the_guide_has_the_lowest_versions() -> None:
    table = re.findall(r"\| `([\w-]+)`[^|]* \| ([\d.]+) ", (ROOT / "docs/guides/operate/installation.md").read_text())
    required = map(Requirement, PROJECT["dependencies"])
    assert {name: f">={version}" for name, version in table} == {each.name: str(each.specifier) for each in required}


@pytest.mark.parametrize("system", [APPLE_SILICON, "x86_64-pc-windows-msvc"])
def test_on_other_systems_all_requirements_have_wheels(wheel: Path, system: str) -> None:
    extras = ",".join(PROJECT["optional-dependencies"])
    flags = (f"--python-platform={system}", "--only-binary=:all:")
    resolved = must(*UV, "pip", "compile", *flags, "-", text=f"rostra[{extras}] @ {wheel.as_uri()}")
    assert "grpcio==" in resolved
    assert ("uvloop==" in resolved) == ("psutil==" in resolved) == (system == APPLE_SILICON)


@pytest.mark.parametrize("system", ["x86_64-manylinux_2_28", "aarch64-manylinux_2_28", APPLE_SILICON, "x86_64-apple-darwin"])
def test_the_lock_file_has_a_wheel_of_each_library_of_the_readme(wheel, system):
    flags = (f"--python-platform={system}", "--only-binary=:all:", "--no-header", "--no-annotate")
    wanted = (f"--constraints={LOCK}", f"--group={ROOT / 'pyproject.toml'}:test", ROOT / "pyproject.toml")
    resolved = must(*UV, "pip", "compile", *flags, *wanted).split()
    assert "grpcio" in " ".join(resolved)
    assert set(resolved) - set(LOCK.read_text().split()) == set()


def test_pip_replaces_no_package_of_an_application(wheel: Path, tmp_path: Path) -> None:
    """pip ignores what the installed packages require. It takes the newest version of a missing package, and all that this needs."""
    python = environment_with(tmp_path, *APPLICATION)
    had = versions_in(python)
    plan = must(sys.executable, "-m", "pip", f"--python={python}", "install", "--quiet", "--dry-run", "--report=-", f"{wheel}[otel]")
    added = {canonicalize_name(each["metadata"]["name"]) for each in json.loads(plan)["install"]}
    assert "rostra" in added
    assert added & had.keys() == set()


def test_a_secure_cluster_runs_on_the_lowest_bounds(wheel: Path, tmp_path: Path) -> None:
    extras = PROJECT["optional-dependencies"]
    required = [Requirement(line) for lines in (PROJECT["dependencies"], *extras.values()) for line in lines]
    lowest = {canonicalize_name(each.name): Version(bound.version) for each in required for bound in each.specifier}
    pins = (f"{name}=={version}" for name, version in lowest.items())
    python = environment_with(tmp_path / "lowest", f"{wheel}[{','.join(extras)}]", *pins)
    assert lowest.items() <= versions_in(python).items()
    must(python, "-I", "-Werror", "-Wignore::DeprecationWarning", "-c", EVERY_MODULE)
    assert unread_wake_ups(python, tmp_path, takes_all=True) == 0
    run_secure_cluster(python, tmp_path)


@pytest.mark.skipif(not CONDA.exists(), reason="needs the Python of conda-forge, from tests/interop/conda/install")
def test_a_secure_cluster_runs_on_the_python_of_conda_forge(wheel: Path, tmp_path: Path) -> None:
    """It is built for an old glibc, so it lacks some functions of ``os``."""
    run_secure_cluster(environment_with(tmp_path / "conda", wheel, python=CONDA), tmp_path)


def run_secure_cluster(python: Path, directory: Path) -> None:
    with site_in(directory) as site:  # -init turns on TLS, access control and the encryption of gossip
        site.program = Program([str(python.with_name("rostra"))])
        server = site.first("server")
        client = site.machine("client").start(f"-invite={server.invite()}").serves()
        health = {"GRPC": f"{server.host}:{site.ports.grpc}", "Interval": "1s"}
        assert client.api.put("/v1/agent/service/register", {"Name": "web", "Port": 80, "Check": health}).is_success
        eventually(lambda: server.dns.addresses("web.service.consul") == [client.host], SOON_S)
        eventually(lambda: client.api.get('/v1/health/service/web?passing&filter=Node.Node matches "^cl"').json(), SOON_S)
        eventually(lambda: "client" in str(client.api.get("/v1/console/nodes").json()["rows"]), SOON_S)
        assert client.api.get("/v1/kv/serves", headers={"X-Consul-Token": "unknown"}).status_code == 403

        with grpc.insecure_channel(f"{client.host}:{site.ports.grpc}") as channel:
            ask = catalog_pb2_grpc.CatalogServiceStub(channel).ListNodes
            token = [(TOKEN_KEY, site.token)]
            eventually(lambda: len(ask(catalog_pb2.ListNodesRequest(), metadata=token, timeout=SOON_S).nodes) == 2, SOON_S)
            assert "rostra.v1.CatalogService" in ProtoReflectionDescriptorDatabase(channel).get_services()
            said = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(), timeout=SOON_S)
            assert said.status == health_pb2.HealthCheckResponse.SERVING

        check_logins(client.api, "given", {"JWTValidationPubKeys": list(map(pem, SIGNING_KEYS.values()))})
        with serving_keys(directory) as url:
            check_logins(client.api, "fetched", {"JWKSURL": url})
        assert "Traceback" not in server.output + client.output


@contextmanager
def serving_keys(directory):
    """Yields the URL of a key set with ``SIGNING_KEYS``, and with keys that each version of PyJWT refuses in its own way."""
    entries = [jwt.get_algorithm_by_name(name).to_jwk(key.public_key(), as_dict=True) for name, key in SIGNING_KEYS.items()]
    unreadable = [{"kty": "oct"}, {"kty": "EC"}, {"kty": "RSA", "n": 5, "e": None}, {"kty": "OKP", "crv": "Ed25519", "x": "!"}]
    (directory / "keys.json").write_text(json.dumps({"keys": [*unreadable, *entries]}))
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=directory)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/keys.json"
        finally:
            server.shutdown()


def check_logins(api, method, config):
    def log_in(token):
        return api.ask("POST", "/v1/acl/login", {"AuthMethod": method, "BearerToken": token}, headers={"X-Consul-Token": ""})

    assert api.put("/v1/acl/auth-method", {"Name": method, "Type": "jwt", "Config": config}).is_success
    assert api.put("/v1/acl/binding-rule", {"AuthMethod": method, "BindType": "service", "BindName": "web"}).is_success
    for algorithm, key in SIGNING_KEYS.items():
        response = log_in(signed(None, key, algorithm))
        assert response.is_success, response.text
        assert response.json()["ServiceIdentities"][0]["ServiceName"] == "web"
    response = log_in(signed(None, STRANGER))
    assert (response.status_code, "no known key" in response.text) == (403, True)
