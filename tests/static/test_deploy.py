"""What ``deploy/`` says is taken by those who read it: systemd, Compose, and rostra's own command line. Nothing is run."""

import configparser
import json
import re
import runpy
import shutil
import socket
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from importlib import resources
from pathlib import Path

import jsonschema
import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from rostra.agent import supervision
from rostra.cli.commands import init
from rostra.config import load
from rostra.config.values import ALL_ROLES
from rostra.errors import ConfigError
from rostra.version import VERSION
from tests.support.lock import LOCK, locked_versions

from .deploy_files import DEPLOY, SPLIT, documents

COMPOSE = sorted((DEPLOY / "docker").glob("compose*.yaml"))
MACHINE = DEPLOY / "docker" / "compose-machine.yaml"
REPLICAS = DEPLOY / "docker" / "compose-replicas.yaml"
CLUSTERS = [file for file in COMPOSE if file not in (MACHINE, REPLICAS, SPLIT) and not file.name.startswith("compose-five")]
EXAMPLE = DEPLOY.parent / "examples" / "kubernetes"
EXPOSURE_MAX = 2.0
"""Of ``systemd-analyze security``, from 0 (confined) to 10 (unsafe)."""
OPEN_LISTENER = re.compile("neither encrypted nor authenticated|this is the only server")
"""What rostra warns of, rightly, where there is no ``tls`` block yet, and where there is one server."""


def units(directory: Path) -> list[Path]:
    """The units, with a program that is there in the place of ours."""
    made = []
    for name in ("rostra.service", "rostra@.service", "rostra-roles.target"):
        text = (DEPLOY / "systemd" / name).read_text()
        (directory / name).write_text(text.replace("/opt/rostra/bin/rostra", shutil.which("true") or "/bin/true"))
        made.append(directory / name)
    return made


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="no systemd here")
def test_systemd_takes_the_units_and_finds_them_confined(tmp_path: Path) -> None:
    agent, role, target = units(tmp_path)
    shutil.copytree(DEPLOY / "systemd", tmp_path / "rostra@local.service.d")  # systemd reads only the *.conf
    instances = [tmp_path / f"rostra@{name}.service" for name in ALL_ROLES]
    run = ["systemd-analyze", "verify", str(agent), *map(str, instances), str(target)]
    verified = subprocess.run(run, capture_output=True, text=True, timeout=60, check=False)
    ours = [line for line in verified.stderr.splitlines() if "rostra" in line]
    assert (verified.returncode, ours) == (0, [])
    for unit in (agent, role):
        run = ["systemd-analyze", "security", "--offline=yes", "--no-pager", f"--threshold={round(EXPOSURE_MAX * 10)}", str(unit)]
        rated = subprocess.run(run, capture_output=True, text=True, timeout=60, check=False)
        assert rated.returncode == 0, rated.stdout[-300:] + rated.stderr


def test_the_role_unit_is_confined_as_the_agents_is() -> None:
    agent, role = (_service(DEPLOY / "systemd" / name) for name in ("rostra.service", "rostra@.service"))
    differing = {key for key in agent.keys() | role.keys() if agent.get(key) != role.get(key)}
    assert differing == {"execstart", "timeoutstopsec"}


def test_the_file_for_secure_servers_is_one_that_rostra_takes(tmp_path: Path) -> None:
    init.run(["-servers=10.0.0.1,10.0.0.2,10.0.0.3", str(tmp_path / "secrets")])
    text = (DEPLOY / "systemd" / "secure-server.hcl").read_text()
    (tmp_path / "rostra.hcl").write_text(text.replace("/etc/rostra-cluster.json", f"{tmp_path}/secrets/cluster.json"))
    settings = load([f"-config-dir={tmp_path}", f"-data-dir={tmp_path}/data", "-bind=10.0.0.1"], {}).settings
    assert (settings.server.enabled, settings.server.voters_expected, settings.acl.enabled) == (True, 3, True)


def test_the_file_for_a_restore_begins_a_cluster_alone_unless_a_server_runs(tmp_path: Path) -> None:
    settings = load([f"-config-file={DEPLOY}/systemd/restore-server.hcl", f"-data-dir={tmp_path}", "-bind=10.0.0.1"], {}).settings
    assert (settings.server.enabled, settings.server.voters_expected, settings.admission.init) == (True, 1, True)
    assert len(settings.join.retry_join) == 3


def test_no_unit_waits_without_end_or_gives_up() -> None:
    for name in ("rostra.service", "rostra@.service"):
        unit = DEPLOY / "systemd" / name
        assert supervision.START_LIMIT_S < float(_service(unit)["timeoutstartsec"]) < 2 * supervision.START_LIMIT_S
        assert "\nStartLimitIntervalSec=0\n" in unit.read_text()


def test_no_client_leaves_at_a_restart() -> None:
    unit = _service(DEPLOY / "systemd" / "rostra.service")
    assert (unit["restartkillsignal"], unit.get("killsignal")) == ("SIGUSR2", None)
    for file, name in ((DEPLOY / "docker" / "compose.yaml", "client"), (MACHINE, "agent")):
        fixed = {key: text for key, text in documents(file)[0]["services"][name]["environment"].items() if "$" not in text}
        assert not load(["-data-dir=/data", "-bind=10.0.0.7"], fixed).settings.join.leave_on_terminate, file


def test_port_53_is_allowed_where_the_capability_counts() -> None:
    """``PrivateUsers=yes`` would make the capability one of another user namespace."""
    drop_in = _service(DEPLOY / "systemd" / "port-53.conf")
    granted = {"ambientcapabilities": "CAP_NET_BIND_SERVICE", "capabilityboundingset": "CAP_NET_BIND_SERVICE"}
    assert dict(drop_in) == {**granted, "privateusers": "no"}


def test_the_drop_in_for_scripts_lifts_every_restriction() -> None:
    unit, drop_in = (_service(DEPLOY / "systemd" / name) for name in ("rostra.service", "scripts.conf"))
    keys = list(unit)
    assert set(drop_in) == set(keys[keys.index("capabilityboundingset") :]) - {"removeipc", "systemcallerrornumber"}
    assert [key for key, value in drop_in.items() if value == unit[key] or value not in ("no", "default", "", "~")] == []


def _service(path: Path) -> Mapping[str, str]:
    parser = configparser.ConfigParser(strict=False, interpolation=None)
    parser.read(path)
    return parser["Service"]


@pytest.mark.parametrize("file", COMPOSE, ids=lambda path: path.name)
def test_compose_files_are_of_the_compose_specification(file: Path) -> None:
    schema = json.loads(resources.files("check_jsonschema").joinpath("builtin_schemas/vendor/compose-spec.json").read_text())
    jsonschema.validate(*documents(file), schema)


@pytest.mark.parametrize("file", sorted((DEPLOY / "docker").glob("compose*.yaml")), ids=lambda path: path.name)
def test_no_container_gets_an_anonymous_volume_for_consuls_data_directory(file) -> None:
    for name, service in documents(file)[0]["services"].items():
        assert not service.get("image", "").startswith("rostra:") or "/consul/data" in service["tmpfs"], name


@pytest.mark.parametrize("file", CLUSTERS, ids=lambda path: path.name)
def test_compose_files_build_once_and_are_closed(file: Path) -> None:
    services = dict(documents(file)[0]["services"])
    assert [name for name, service in services.items() if "build" in service] == ["init"]
    del services["init"]
    assert services.pop("restore")["profiles"], "it runs only when it is named"
    assert {service["restart"] for service in services.values()} == {"unless-stopped"}, "a clean exit at a restart of Docker is no failure"
    for name, service in services.items():
        if "network_mode" in service:
            assert service["network_mode"] == "host", "Docker may start a container before the one whose network it uses"
            assert re.findall(r"-(?:bind|metrics-addr)=([0-9.]+)", " ".join(service["command"])) == ["127.0.0.1"] * 2, name
        flag, volume = ("-invite-file=", "client-secrets") if name == "client" else ("-init-from=", "server-secrets")
        assert any(word.startswith(flag) for word in service["command"]), name
        assert [mount.partition(":")[0] for mount in service["volumes"] if "-secrets:" in mount] == [volume], name
        assert all(port.startswith("127.0.0.1:") for port in service.get("ports", ())), name
        assert ("-ui" in service["command"]) == ("127.0.0.1:8500:8500" in service.get("ports", ())), name


@pytest.mark.parametrize("file", CLUSTERS, ids=lambda path: path.name)
def test_compose_writes_the_secrets_once_and_rostra_takes_each_command_line(file: Path, tmp_path: Path) -> None:
    services = dict(documents(file)[0]["services"])
    init = services.pop("init")
    del services["restore"]
    for mount in init["volumes"]:
        (tmp_path / Path(mount.partition(":")[2]).name).mkdir()
    script = f'rostra() {{ "{sys.executable}" -m rostra "$@"; }}\n' + init["command"][0].replace("/secrets", str(tmp_path))
    for _ in range(2):  # a second rostra init would fail
        subprocess.run([*init["entrypoint"], script], check=True, timeout=60)
    handed_out = tmp_path / "servers" / "cluster.json"
    handed_out.write_text("outdated, but written later")
    subprocess.run([*init["entrypoint"], script], check=True, timeout=60)
    assert handed_out.read_text() == (tmp_path / "admin" / "cluster.json").read_text()
    for name, service in services.items():
        role, *words = (word.replace("/secrets", str(tmp_path)).replace("-bind=0.0.0.0", "-bind=10.0.0.7") for word in service["command"])
        warnings = load(words, {}, role=None if role == "agent" else role).warnings
        assert [
            each for each in warnings if not re.search(r"0\.0\.0\.0:\d+ (is accessible without|is not encrypted)|only server", each)
        ] == [], name


@pytest.mark.parametrize("role", ["gateway", "dns"])
def test_replicas_in_compose_share_no_name_port_or_directory_and_rostra_takes_their_command_line(role: str, tmp_path: Path) -> None:
    service = documents(REPLICAS)[0]["services"][role]
    assert service.keys().isdisjoint({"hostname", "container_name"})
    assert all(port.startswith("127.0.0.1::") for port in service["ports"])
    assert service["volumes"] == ["client-secrets:/secrets/clients:ro"]
    init.run(["-servers=server-1,server-2,server-3", str(tmp_path / "clients")])
    command, *words = (word.replace("/secrets", str(tmp_path)) for word in service["command"])
    settings = load(words, {}, role=command).settings
    assert (command, settings.roles.is_replica, settings.acl.enabled) == (role, True, True)


def test_the_agent_of_a_machine_has_its_network_and_takes_its_variables(tmp_path: Path) -> None:
    init.run(["-servers=10.0.0.1,10.0.0.2,10.0.0.3", str(tmp_path / "secrets")])
    invite = (tmp_path / "secrets" / "invite").read_text().strip()
    given = {"ROSTRA_BIND_ADDR": "10.0.0.7", "ROSTRA_INVITE": invite, "ROSTRA_CONTAINERS_TOKEN": "secret"}
    [agent] = documents(MACHINE)[0]["services"].values()
    variables = {name: re.sub(r"\$\{(\w+):\?.*\}", lambda found: given[found[1]], text) for name, text in agent["environment"].items()}
    loaded = load(agent["command"][1:], variables)
    assert (loaded.settings.containers.enabled, loaded.settings.containers.token, list(loaded.warnings)) == (True, "secret", [])
    assert (agent["network_mode"], agent["restart"]) == ("host", "unless-stopped")
    assert variables["DOCKER_HOST"] == f"unix://{agent['volumes'][-1]['target']}"


def command_lines() -> Iterator[tuple[str, list[str]]]:
    """Every rostra command line in the directory, by where it stands."""
    for name in ("rostra.service", "rostra@.service"):
        line = _service(DEPLOY / "systemd" / name)["execstart"].split()[1:]
        for role in ALL_ROLES if "%i" in line else ("",):
            yield f"{name} {role}".strip(), [word.replace("%i", role) for word in line]
    words = re.search(r"^CMD (\[.*\])$", (DEPLOY / "docker" / "Dockerfile").read_text(), re.MULTILINE)
    assert words is not None
    yield "Dockerfile", json.loads(words[1])


@pytest.mark.parametrize(("name", "line"), list(command_lines()), ids=lambda value: value if isinstance(value, str) else "")
def test_every_command_line_is_one_that_rostra_takes(name: str, line: list[str], tmp_path: Path) -> None:
    (tmp_path / "rostra.hcl").write_text((DEPLOY / "systemd" / "server.hcl").read_text().replace("{{ GetPrivateIP }}", "10.0.0.1"))
    role, *words = line
    (tmp_path / "secret").mkdir()
    (tmp_path / "secret" / "gossip.json").write_text('{"encrypt": "cg8StVXbQJ0gPvMd9o7yrg=="}')
    words = [
        word.replace("/etc/rostra.d", str(tmp_path))
        .replace("/run/secrets/rostra", str(tmp_path / "secret"))
        .replace("-bind=0.0.0.0", "-bind=10.0.0.7")
        for word in words
    ]
    try:
        loaded = load(words, {}, role=None if role == "agent" else role)
    except ConfigError as error:
        raise AssertionError(f"{name}: {error}") from None
    assert [warning for warning in loaded.warnings if not OPEN_LISTENER.search(warning)] == []


def test_every_image_is_of_this_version() -> None:
    """A tag that is not ``latest`` also lets Kubernetes use an image that was loaded manually."""
    texts = [file.read_text() for file in (*COMPOSE, DEPLOY / "README.md", DEPLOY / "docker" / "Dockerfile", *EXAMPLE.iterdir())]
    assert {tag for text in texts for tag in re.findall(r"\brostra:(\d+\.[\w.]*\w)", text)} == {VERSION}
    dockerfile = (DEPLOY / "docker" / "Dockerfile").read_text()
    assert f'image.version="{VERSION}"' in dockerfile
    assert len(set(re.findall(r"^FROM (python:3\.\d+\.\d+-\S+)", dockerfile, re.MULTILINE))) == 1


@pytest.mark.parametrize("name", ["docker/Dockerfile", "debian/build"])
def test_the_image_and_the_package_download_only_with_the_lock_file(name):
    commands = re.findall(r"\bpip (?:--python \S+ )?install (.*)", (DEPLOY / name).read_text())
    downloads = [command for command in commands if "--no-index" not in command]
    assert downloads
    assert [command for command in downloads if not re.search(rf"(-c|--constraint) {LOCK.name} ", command)] == []


def test_the_lock_file_meets_each_requirement():
    document = tomllib.loads((DEPLOY.parent / "pyproject.toml").read_text())
    project, groups = document["project"], document["dependency-groups"]
    lists = [document["build-system"]["requires"], project["dependencies"], *project["optional-dependencies"].values()]
    lines = [line for each in (*lists, groups["test"], groups["site"], groups["dev"]) for line in each if isinstance(line, str)]
    versions = locked_versions()
    for requirement in map(Requirement, lines):
        assert requirement.specifier.contains(versions[canonicalize_name(requirement.name)]), requirement


@pytest.mark.parametrize(
    ("command", "variable", "address"),
    [
        ("rostra agent -dev", "", ""),
        ("rostra agent -dev", "127.0.0.1:9200", "127.0.0.1:9200"),
        ("rostra consensus -metrics-addr=0.0.0.0:9108", "127.0.0.1:9200", "0.0.0.0:9108"),
        ("rostra dns --metrics-addr [::]:9108 -dev", "", "[::]:9108"),
    ],
)
def test_docker_asks_for_health_where_the_command_opens_it(command: str, variable: str, address: str) -> None:
    script = runpy.run_path(str(DEPLOY / "docker" / "health.py"))
    assert script["address"](command.split(), {"ROSTRA_METRICS_ADDR": variable}) == address


@pytest.mark.parametrize(
    ("response", "reason"), [(b"HTTP/1.1 200 OK\r\n", ""), (b"HTTP/1.1 503 No\r\n", "HTTP/1.1 503 No"), (b"", "no response")]
)
def test_only_status_200_is_healthy_for_docker(response: bytes, reason: str) -> None:
    problem = runpy.run_path(str(DEPLOY / "docker" / "health.py"))["problem"]
    with socket.socket() as listener, ThreadPoolExecutor(1) as pool:
        listener.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        assert "refused" in problem(address, 60)
        listener.listen()
        result = pool.submit(problem, address, 60)
        with listener.accept()[0] as connection:
            assert connection.recv(1000).startswith(b"GET /health/live ")
            connection.sendall(response)
        assert result.result().removeprefix(f"{address}: ") == reason


def test_the_files_that_the_instructions_name_are_there() -> None:
    pages = (DEPLOY / "README.md", DEPLOY.parent / "docs/reference/deployment.md")
    text = "".join(page.read_text() for page in pages).replace("/usr/share/rostra/", "deploy/systemd/")
    named = set(re.findall(r"deploy/[\w./@-]+\w", text))
    assert len(named) > 10
    assert [name for name in named if not (DEPLOY.parent / name).exists()] == []


@pytest.mark.parametrize("service", ["gossip", "consensus", "catalog", "dns", "gateway"])
def test_rostra_takes_the_settings_of_each_container_of_the_kubernetes_example(service, tmp_path):
    shared = documents(EXAMPLE / "servers.yaml")[0]["data"] | {"ROSTRA_DATA_DIR": str(tmp_path)}
    for container in documents(EXAMPLE / f"{service}.yaml")[0]["spec"]["template"]["spec"]["containers"]:
        role, *words = (word.replace("$(INDEX)", "0") for word in container["args"])
        settings = load([*words, "-advertise=10.0.0.7"], shared if "envFrom" in container else {}, role=role).settings
        assert settings.roles.spans_hosts == (role in ("gossip", "consensus", "catalog")), "only such a server remembers its cluster"
        assert settings.roles.is_replica == (role in ("dns", "gateway"))
        assert settings.external_checks.enabled or role != "local"


def test_a_deleted_dns_pod_of_the_example_responds_until_its_probe_has_failed():
    """Otherwise, a resolver that reuses its socket loses queries for seconds."""
    pod = documents(EXAMPLE / "dns.yaml")[0]["spec"]["template"]["spec"]
    [container] = pod["containers"]
    probe, variables = container["readinessProbe"], {each["name"]: each["value"] for each in container["env"]}
    drain_s = int(variables["ROSTRA_PERFORMANCE_LEAVE_DRAIN_TIME"].removesuffix("s"))
    assert probe["periodSeconds"] * (probe.get("failureThreshold", 3) + 1) < drain_s < pod["terminationGracePeriodSeconds"]
