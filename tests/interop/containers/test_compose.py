"""The image and both Compose clusters on real Podman, with the commands of ``deploy/README.md``."""

import functools
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable

import pytest

from tests.process.deploy.previous import RELEASES
from tests.support.lock import not_locked
from tests.support.waiting import eventually

from ..stack.isolation import ROOT, in_namespaces
from . import image
from .compose import AGENTS, addresses, agents, curl, machine_with, servers_in_dns, servers_of, up
from .podman import COMPOSE, ENCLOSE, LIMIT_S, require_podman

pytestmark = pytest.mark.timeout(900)


def with_image[**Arguments](test: Callable[Arguments, None]) -> Callable[Arguments, None]:
    return in_namespaces(test, lambda: (require_podman(), image.archive()), ENCLOSE)


@pytest.mark.parametrize("name", AGENTS)
@with_image
def test_a_cluster_is_closed_and_survives_new_addresses(name: str) -> None:
    file = image.DOCKER / name
    with machine_with(image.archive()) as machine:
        token = up(machine, file)
        assert curl(machine, "/v1/kv/a", "-XPUT", "-d1").startswith("Permission denied")
        assert curl(machine, "/v1/operator/keyring") == "Reading keyring denied by ACLs"
        assert curl(machine, "/v1/kv/a", "-XPUT", "-dkept", token=token) == "true"
        assert "<title>" in curl(machine, "/ui/", "--fail")
        assert subprocess.run(["curl", "--silent", f"http://{machine.address}:8500/ui/"], check=False).returncode == 7  # refused
        before = addresses(machine)
        eventually(lambda: servers_in_dns(machine) == servers_of(before), LIMIT_S, "DNS has the servers")
        for each in agents(machine):
            files = machine.podman("exec", each["Id"], "find", "/secrets", "-type", "f")
            expected = ["clients/invite"] if "client" in each["Name"] else ["servers/cluster.json"]
            assert sorted(files.split()) == [f"/secrets/{path}" for path in expected]
        assert "disable_kv_key_validation" in curl(machine, "/v1/kv/x/../y", "--path-as-is", "-XPUT", "-d1", token=token)

        machine.compose(file, "down")
        machine.podman("network", "create", "--subnet", next(iter(before.values())).rpartition(".")[0] + ".0/24", "in-the-way")
        assert up(machine, file) == token
        after = addresses(machine)
        assert not set(before.values()) & set(after.values())
        eventually(lambda: curl(machine, "/v1/kv/a?raw", token=token) == "kept", LIMIT_S, "the key is there")
        assert curl(machine, "/v1/kv/b", "-XPUT", "-d2", token=token) == "true"
        eventually(lambda: servers_in_dns(machine) == servers_of(after), LIMIT_S, "DNS has the new addresses")
        eventually(lambda: machine.run(sys.executable, "-m", "rostra", "status", variables={"CONSUL_HTTP_TOKEN": token}), LIMIT_S)


@with_image
def test_five_containers_form_a_durable_server():
    file = image.DOCKER / "compose-five.yaml"
    with machine_with(image.archive()) as machine:
        rostra = functools.partial(machine.run, sys.executable, "-m", "rostra")
        machine.compose(file, "up", "--detach")
        # The status also passes before DNS has first found gossip.
        status = eventually(lambda: "in 5 processes" in (shown := rostra("status")) and shown, LIMIT_S)
        assert [f"{address}:85" in status for address in set(addresses(machine).values())] == [True] * 5, status
        assert "<title>" in curl(machine, "/ui/", "--fail")
        service = '{"Name": "web", "Address": "10.1.2.3", "Check": {"TCP": "dns:8600", "Interval": "1s"}}'
        curl(machine, "/v1/agent/service/register", "--fail", "-XPUT", "-d", service)
        rostra("kv", "put", "a", "kept")

        machine.compose(file, "down")
        machine.podman("volume", "rm", *(f"rostra-five_{name}" for name in ("gossip", "catalog", "dns")))
        machine.compose(file, "up", "--detach")
        eventually(lambda: rostra("status"), LIMIT_S)
        assert rostra("kv", "get", "a") == "kept"
        eventually(lambda: machine.run("dig", "@127.0.0.1", "-p", "8600", "+short", "web.service.consul") == "10.1.2.3", LIMIT_S)


@with_image
def test_the_volumes_of_an_open_cluster_are_left_alone_and_its_backup_moves() -> None:
    file = image.DOCKER / "compose.yaml"
    released = RELEASES["0.3.0"]
    shown = subprocess.run(["git", "show", f"{released}:deploy/docker/compose.yaml"], cwd=ROOT, capture_output=True, text=True, check=False)
    if shown.returncode != 0:
        pytest.skip("needs git's history")
    with machine_with(image.archive()) as machine:
        old = machine.directory / "old.yaml"
        old.write_text(re.sub(r"image: \S+", f"image: {image.NAME}", shown.stdout))
        machine.compose(old, "up", "--detach")
        eventually(lambda: curl(machine, "/v1/kv/a", "-XPUT", "-dkept") == "true", LIMIT_S, "the open cluster takes a write")
        machine.compose(file, "down")

        machine.compose(file, "up", "--detach", "server-1")
        eventually(lambda: "already belongs to a cluster" in machine.compose(file, "logs", "server-1"), LIMIT_S, "the server refuses")
        machine.compose(file, "down")

        machine.compose(old, "up", "--detach")
        eventually(lambda: curl(machine, "/v1/kv/a?raw") == "kept", LIMIT_S, "the open cluster is back")
        curl(machine, "/v1/snapshot", "--fail", "--output", "old.snap")
        machine.compose(file, "down")
        machine.environment["COMPOSE_PROJECT_NAME"] = "rostra-secure"
        token = up(machine, file)
        curl(machine, "/v1/snapshot", "--fail", "--upload-file", "old.snap", token=token)
        eventually(lambda: curl(machine, "/v1/kv/a?raw", token=token) == "kept", LIMIT_S, "the key is in the new cluster")
        assert curl(machine, "/v1/kv/a", "-XPUT", "-d1").startswith("Permission denied")


@with_image
def test_the_image_writes_secrets_into_a_mounted_directory_and_has_the_extras() -> None:
    with machine_with(image.archive()) as machine:
        directory = machine.directory / "mounted"
        directory.mkdir()
        os.chown(directory, 1234, 1234)
        machine.podman(
            "run", "--rm", "--user=1234:1234", f"--volume={directory}:/mnt", image.NAME, "init", "-servers=a,b,c", "/mnt/secrets"
        )
        assert (directory / "secrets" / "cluster.json").stat().st_uid == 1234

        store = f"http://{machine.address}:5000"
        machine.spawn(sys.executable, "-m", "moto.server", "--host", machine.address, "--port", "5000")
        eventually(lambda: machine.run("curl", "--silent", "--fail", "-XPUT", f"{store}/safe") == "", LIMIT_S, "the bucket is made")
        variables = {
            "AWS_ENDPOINT_URL": store,
            "AWS_ACCESS_KEY_ID": "id",
            "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_DEFAULT_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "OTEL_TRACES_EXPORTER": "console",
        }
        options = ("--detach", "--name=agent", "--read-only", *(f"--env={name}={value}" for name, value in variables.items()))
        machine.podman("run", *options, image.NAME, "agent", "-server", "-bootstrap", "-data-dir=/var/lib/rostra", "-backup-to=s3://safe/a")
        in_agent = functools.partial(machine.podman, "exec", "agent")
        eventually(lambda: ".snap" in in_agent("rostra", "snapshot", "list", "s3://safe/a"), LIMIT_S, "a backup is in the bucket")
        in_agent("rostra", "kv", "put", "a", "1")
        eventually(lambda: "trace_id" in machine.run("sh", "-c", "podman logs agent 2>&1"), LIMIT_S, "a span is exported")
        in_agent("python", "-c", "import yaml, opentelemetry.exporter.otlp.proto.grpc.trace_exporter")

        listing = "import importlib.metadata as m\nfor each in m.distributions(): print(each.name, each.version)"
        libraries = map(str.split, in_agent("python", "-c", listing).splitlines())
        assert [name for name, _ in not_locked(libraries)] == ["rostra"]


@with_image
def test_compose_builds_the_image_once() -> None:
    """The base image gets the wheels, because the build has no network."""
    with machine_with(image.base()) as machine:
        context = machine.directory / "source"
        for source in [*image.sources(), image.DOCKER / "compose.yaml"]:
            (context / source.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source, context / source.relative_to(ROOT))
        with_wheels = f"FROM {image.base_name()}\nCOPY . /mnt\nCOPY pip.conf /etc\n".encode()
        machine.run("podman", "build", "--file=-", f"--tag=docker.io/library/{image.base_name()}", image.wheels(), stdin=with_wheels)
        file = context / "deploy/docker/compose.yaml"
        build = ("up", "--build", "--no-start", "server-1", "client")  # these have no common volumes: see Machine.compose
        output = machine.run("sh", "-c", '"$@" 2>&1', "sh", COMPOSE, "--file", file, *build, limit_s=600)
        assert output.count("ENTRYPOINT") == 1, output
        up(machine, file)
