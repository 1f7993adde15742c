"""The image in place of Consul's, on Docker. ``tests/unit/cli/test_image.py`` has the cheap cases."""

import json
import os
from functools import partial

import pytest

from . import image
from .compose import with_image
from .discovery import wait_for
from .docker import DockerMachine
from .podman import Machine, machines_of

pytestmark = pytest.mark.timeout(900)

ACL = json.dumps({"acl": {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": "secret"}}})
CONFINED = ("--read-only", "--cap-drop=ALL", "--security-opt=no-new-privileges")
API = "http://localhost:8500/v1"


def refusal(machine: Machine, *words: str) -> str:
    """Returns the output of a container that must fail."""
    return machine.run("sh", "-c", '! docker run --rm "$@" 2>&1', "sh", *words)


def wait_until_writes_need_a_token(machine: Machine, name: str) -> None:
    put = ("exec", name, "curl", "-s", "-o/dev/null", "-w%{http_code}", "-XPUT", f"{API}/kv/a")
    try:
        wait_for("a write with the token succeeds", lambda: machine.engine(*put, "-HX-Consul-Token: secret") == "200")
    finally:
        print(machine.run("sh", "-c", f"docker logs {name} 2>&1"))
    assert machine.engine(*put) == "403"


def check_server(machine: Machine) -> None:
    variables = (f"--env=CONSUL_LOCAL_CONFIG={ACL}", "--env=CONSUL_BIND_INTERFACE=eth0", "--env=CONSUL_HTTP_TOKEN=secret")
    command = ("consul", "agent", "-server", "-bootstrap-expect=1")
    machine.engine("run", "-d", "--name=server", *CONFINED, *variables, "--env=CONSUL_ALLOW_PRIVILEGED_PORTS=", image.NAME, *command)
    wait_until_writes_need_a_token(machine, "server")
    assert "alive" in machine.engine("exec", "server", "consul", "members")
    script = f"wget --no-verbose --tries=1 --spider {API}/status/leader; consul reload; test -d /consul/data/consensus; id -u"
    assert machine.engine("exec", "server", "sh", "-ec", script).endswith("10001")
    wait_until_writes_need_a_token(machine, "server")
    machine.engine("stop", "--time=60", "server")
    assert machine.engine("wait", "server") == "0"


def check_default_command_on_port_53(machine: Machine) -> None:
    (machine.directory / "acl.json").write_text(ACL)
    (machine.directory / "acl.json").chmod(0o644)
    options = ("--network=host", "--read-only", f"--volume={machine.directory}/acl.json:/consul/config/acl.json:ro")
    variables = ("--env=CONSUL_ALLOW_PRIVILEGED_PORTS=", '--env=CONSUL_LOCAL_CONFIG={"ports": {"dns": 53}}')
    machine.engine("run", "-d", "--name=dev", *options, *variables, image.NAME)
    wait_until_writes_need_a_token(machine, "dev")
    machine.run("bash", "-c", ": < /dev/tcp/127.0.0.1/53")
    machine.engine("exec", "dev", "python", "/opt/health.py")
    machine.engine("kill", "dev")


def check_other_entry_points(machine: Machine) -> None:
    for words in (
        ("--entrypoint=/bin/consul", "--user=consul", image.NAME, "agent"),
        ("--entrypoint=rostra", image.NAME, "gateway"),
        ("--entrypoint=docker-entrypoint.sh", image.NAME, "-dev"),
        (image.NAME, "sh", "-c", "consul agent -dev"),
        (image.NAME, "python", "-m", "rostra", "agent", "-dev"),
    ):
        assert "CONSUL_LOCAL_CONFIG.json:1" in refusal(machine, f"--env=CONSUL_LOCAL_CONFIG={ACL[:-1]}", *words)


def check_stop_below_a_shell(machine: Machine) -> None:
    machine.engine("run", "-d", "--name=target", image.NAME, "agent", "-dev", "-bind=0.0.0.0")
    address = machine.engine("inspect", "--format={{.NetworkSettings.IPAddress}}", "target")

    def is_listed(name: str, status: str) -> bool:
        return name in machine.engine("exec", "target", "consul", "members", f"-status={status}")

    agent = f"consul agent -retry-join={address} -retry-interval=1s"
    cases = {
        "command": (image.NAME, "sh", "-ec", f"source /dev/null\nset -o pipefail\n[[ a == a ]]\n{agent} | cat\necho done"),
        "entrypoint": ("--entrypoint=/bin/sh", image.NAME, "-c", f"true && {agent}"),
        "script": ("--entrypoint=docker-entrypoint.sh", image.NAME, "sh", "-c", f"{agent} & wait"),
    }
    for name, words in cases.items():
        machine.engine("run", "-d", f"--name={name}", f"--hostname={name}", *CONFINED, *words)
        wait_for(f"{name} joins", partial(is_listed, name, "alive"))
        machine.engine("stop", "--time=60", name)
        wait_for(f"{name} has left", partial(is_listed, name, "left"))
    machine.engine("kill", "target")


def check_health_below_a_shell(machine: Machine) -> None:
    machine.engine("run", "-d", "--name=frozen", image.NAME, "sh", "-c", "exec consul agent -dev -metrics-addr=127.0.0.1:9107")
    wait_for("the agent responds", lambda: "alive" in machine.engine("exec", "frozen", "consul", "members"))
    machine.engine("exec", "frozen", "sh", "-c", "python /opt/health.py && kill -STOP -1 && ! python /opt/health.py")
    machine.engine("kill", "frozen")


def check_unusable_mounts(machine: Machine) -> None:
    directory = machine.directory / "mounted"
    directory.mkdir(mode=0o700)
    assert "chown -R 10001:10001" in refusal(machine, f"--volume={directory}:/consul/config", image.NAME)
    directory.chmod(0o755)
    assert "chown -R 10001:10001" in refusal(machine, f"--volume={directory}:/consul/data", image.NAME, "agent")
    assert "read-only" in refusal(machine, f"--volume={directory}:/var/lib/rostra:ro", image.NAME, "agent")
    (directory / "serf").mkdir()
    assert "from-consul.md" in refusal(machine, f"--volume={directory}:/consul/data", image.NAME, "agent")
    assert os.listdir(directory) == ["serf"]


@with_image
def test_image_follows_the_conventions_of_consuls() -> None:
    with machines_of(DockerMachine) as [machine]:
        machine.engine("load", "--input", image.archive())
        check_server(machine)
        check_other_entry_points(machine)
        check_stop_below_a_shell(machine)
        check_health_below_a_shell(machine)
        check_unusable_mounts(machine)
        check_default_command_on_port_53(machine)
