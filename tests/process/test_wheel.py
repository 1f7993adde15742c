"""The built wheel, alone in an empty environment: it runs, and its contracts are typed."""

import importlib.util
import os
import re
import subprocess
import sys
import sysconfig
import tarfile
import zipfile
from dataclasses import dataclass
from email.parser import Parser
from pathlib import Path

import pytest

from tests.support.lock import LOCK
from tests.support.pressure import stretched
from tests.support.proxies import with_proxies

from .harness.deployment import dev_agent, dev_services
from .harness.program import Program
from .harness.reflection import call

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

ROOT = Path(__file__).parents[2]

TYPED = """\
import grpc

from rostra.v1.catalog_pb2 import ListNodesRequest
from rostra.v1.catalog_pb2_grpc import CatalogServiceStub


def names(channel: grpc.Channel) -> list[str]:
    return [node.name for node in CatalogServiceStub(channel).ListNodes(ListNodesRequest()).nodes]
"""

CLIENT = """\
import asyncio

from rostra.client import Check, Client, Instance, NotFound, Service
from rostra.client.sync import Client as Blocking


async def ports(client: Client) -> list[int]:
    await client.agent.register(Service("web", port=80, checks=[Check(ttl=30)]))
    async with client.lock("jobs/a") as lock:
        print(lock.fence + 1)
    async for change in client.health.watch("web"):
        return [instance.port for instance in change.instances]
    return []


def chosen(client: Blocking) -> Instance | None:
    for change in client.keys.watch("config/"):
        print(change.entries[0].value.decode())
    try:
        return client.health.choose("web", timeout=1.0)
    except NotFound:
        return None


async def main() -> None:
    async with Client("127.0.0.1:8500") as client:
        print(await ports(client))


if __name__ == "__main__":
    asyncio.run(main())
"""


@dataclass(frozen=True)
class Installed:
    """A wheel, and the environment that it is installed in."""

    wheel: Path
    environment: Path

    @property
    def python(self) -> Path:
        return self.environment / "bin" / "python"

    def run(self, code: str) -> str:
        """Standard output of a program there, which must succeed."""
        return must([str(self.python), "-I", "-c", code], self.environment)

    def type_check(self, directory: Path, code: str) -> subprocess.CompletedProcess[str]:
        """What ``mypy --strict`` says of a program there."""
        (directory / "program.py").write_text(code)
        command = [sys.executable, "-m", "mypy", "--strict", f"--python-executable={self.python}", "--config-file=", "program.py"]
        return subprocess.run(
            command, cwd=directory, env={"PATH": os.defpath}, capture_output=True, text=True, timeout=stretched(120), check=False
        )


def must(command: list[str], directory: Path) -> str:
    done = subprocess.run(command, cwd=directory, env=with_proxies(), capture_output=True, text=True, timeout=stretched(280), check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """Binary packages only: there need be no compiler."""
    directory = tmp_path_factory.mktemp("wheel")
    isolation = ["--no-isolation"] if importlib.util.find_spec("hatchling") else []
    must([sys.executable, "-m", "build", "--wheel", *isolation, f"--outdir={directory}", str(ROOT)], directory)
    (wheel,) = directory.glob("*.whl")
    return install(wheel, directory / "environment")


def install(wheel: Path, environment: Path, *flags: str) -> Installed:
    """Into a new environment."""
    must([sys.executable, "-m", "venv", "--without-pip", str(environment)], wheel.parent)
    pip = [
        sys.executable,
        "-m",
        "pip",
        "--python",
        str(environment / "bin" / "python"),
        "install",
        "--no-compile",
        "--quiet",
        "--disable-pip-version-check",
    ]
    must([*pip, "--only-binary=:all:", f"--constraint={LOCK}", *flags, str(wheel)], wheel.parent)
    return Installed(wheel, environment)


def test_the_wheel_holds_the_product_and_nothing_else(installed: Installed) -> None:
    with zipfile.ZipFile(installed.wheel) as wheel:
        names = wheel.namelist()
        metadata = Parser().parsestr(wheel.read(next(name for name in names if name.endswith(".dist-info/METADATA"))).decode())
    assert {name.split("/")[0] for name in names if ".dist-info/" not in name} == {"rostra"}
    for root in ("services", "gateway", "proto"):
        for module in (ROOT / root).rglob("rostra/**/*.py"):
            assert str(module.relative_to(ROOT / root)) in names
    console = "rostra/gateway/console/static"
    assert {name for name in names if name.startswith(console)} == {
        str(file.relative_to(ROOT / "gateway")) for file in (ROOT / "gateway" / console).rglob("*") if file.is_file()
    }
    assert metadata["License-Expression"] == "Apache-2.0"
    assert metadata["Author"] == "The rostra authors"
    assert "](" not in metadata.get_payload()  # no link: those of the repository lead nowhere from a package index
    assert any(name.endswith("/licenses/LICENSE") for name in names)


def test_nothing_of_the_development_environment_is_needed(installed: Installed) -> None:
    packages = installed.run("import importlib.metadata as m; print(*sorted(d.name.lower() for d in m.distributions()))").split()
    assert "rostra" in packages
    for name in ("grpcio-tools", "mypy", "mypy-protobuf", "pytest", "httpx", "hatchling", "setuptools", "pip"):
        assert name not in packages


def test_the_installed_command_runs_a_dev_agent(installed: Installed, tmp_path: Path) -> None:
    agent = dev_agent(tmp_path, node="installed")
    agent.program = Program([str(installed.environment / "bin" / "rostra")])
    try:
        agent.start()
        assert "installed" in agent.cli("members")
        icon = re.findall(r"\./assets/[^/]+/icon\.png", agent.api.get("/ui/").text)
        assert agent.api.get(f"/ui/{icon[0]}").status_code == 200
        assert agent.only.errors == []
    finally:
        agent.stop()


def test_the_installed_command_runs_the_five_services(installed, tmp_path):
    with dev_services(tmp_path, Program([str(installed.environment / "bin" / "rostra")])) as services:
        services.start()
        services.cli("services", "register", "-name=web")
        assert "web" in str(call(f"{services.address}:8513", "CatalogService/ListServices"))


def test_the_installed_command_writes_the_contracts(installed: Installed, tmp_path: Path) -> None:
    paths = must([str(installed.environment / "bin" / "rostra"), "proto", "."], tmp_path).splitlines()
    assert "rostra/v1/catalog.proto" in paths
    assert [path for path in paths if (tmp_path / path).read_bytes() != (ROOT / "proto" / path).read_bytes()] == []


def test_the_package_says_its_version_and_is_a_command(installed: Installed) -> None:
    version = installed.run("import rostra; print(rostra.__version__)").strip()
    assert version in installed.run("import runpy, sys; sys.argv = ['rostra', 'version']; runpy.run_module('rostra', run_name='__main__')")


def test_the_source_archive_has_every_page_that_its_readme_names(tmp_path: Path) -> None:
    isolation = ["--no-isolation"] if importlib.util.find_spec("hatchling") else []
    must([sys.executable, "-m", "build", "--sdist", *isolation, f"--outdir={tmp_path}", str(ROOT)], tmp_path)
    (archive,) = tmp_path.glob("*.tar.gz")
    with tarfile.open(archive) as files:
        names = {name.partition("/")[2] for name in files.getnames()}
    links = re.findall(r"\]\(([^):#]+)\)", (ROOT / "README.md").read_text())
    directories = {str(directory) for name in names for directory in Path(name).parents}
    assert {"docs/tutorial.md", "CONTRIBUTING.md"} < set(links) <= names | directories
    assert {".ci/run", "gateway/rostra/gateway/console/static/app.js"} <= names


def test_every_contract_is_imported_with_its_typed_stubs(installed: Installed) -> None:
    contracts = sorted(path.stem for path in (ROOT / "proto/rostra/v1").glob("*.proto"))
    installed.run("\n".join(f"import rostra.v1.{name}_pb2, rostra.v1.{name}_pb2_grpc" for name in contracts))
    directory = Path(installed.run("import rostra.v1; print(rostra.v1.__path__[0])").strip())
    assert (directory / "py.typed").exists()
    assert {f"{name}_pb2{kind}.pyi" for name in contracts for kind in ("", "_grpc")} <= {path.name for path in directory.glob("*.pyi")}


def test_a_type_checker_knows_the_contracts_of_the_installed_package(installed: Installed, tmp_path: Path) -> None:
    """With the stubs of grpcio and protobuf beside it, as every type-checked gRPC program has them."""
    here, there = Path(sysconfig.get_path("purelib")), Path(installed.run("import sysconfig; print(sysconfig.get_path('purelib'))").strip())
    for stubs in ("grpc-stubs", "google-stubs"):
        (there / stubs).symlink_to(here / stubs)

    good = installed.type_check(tmp_path, TYPED)
    assert good.returncode == 0, good.stdout + good.stderr
    bad = installed.type_check(tmp_path, TYPED.replace("node.name", "node.nonsense"))
    assert bad.returncode == 1
    assert '"Node" has no attribute "nonsense"' in bad.stdout


def test_the_client_needs_no_library_of_the_agent_and_is_typed(installed: Installed, tmp_path: Path) -> None:
    bare = install(installed.wheel, tmp_path / "bare", "--no-deps")
    assert bare.run("import importlib.metadata as m; print(*(d.name for d in m.distributions()))").split() == ["rostra"]
    bare.run("import rostra.client, rostra.client.sync; rostra.client.Client(); rostra.client.sync.Client()")
    good = bare.type_check(tmp_path, CLIENT)
    assert good.returncode == 0, good.stdout + good.stderr
    bad = bare.type_check(tmp_path, CLIENT.replace('choose("web"', "choose(80").replace("instance.port", "instance.nonsense"))
    assert '"Instance" has no attribute "nonsense"' in bad.stdout
    assert 'incompatible type "int"; expected "str"' in bad.stdout
