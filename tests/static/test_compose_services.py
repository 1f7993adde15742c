"""``compose-services.yaml`` without a container engine: isolation, secrets and the settings of each process."""

import subprocess
import sys

from rostra.config import load
from tests.process.pages.page import steps

from .deploy_files import DEPLOY, SPLIT, documents

SERVICES = documents(SPLIT)[0]["services"]
OWN_ADDRESS = '{{ GetInterfaceIP "eth0" }}'
ROLES = ("gossip", "consensus", "catalog")
SERVERS = [f"{role}-{number}" for role in ROLES for number in (1, 2, 3)]


def test_containers_are_isolated_and_only_load_balancers_publish_ports():
    for name, service in SERVICES.items():
        assert (service["read_only"], service["cap_drop"], service.get("network_mode")) == (True, ["ALL"], None), name
        assert ("ports" in service) == name.endswith("balancer")
        assert all(port.startswith("127.0.0.1:") for port in service.get("ports", ()))
    for name in SERVERS:
        assert SERVICES[name]["volumes"] == [
            f"{name}:/var/lib/rostra",
            "server-secrets:/secrets/servers:ro",
            "server-config:/secrets/config:ro",
        ]
    for name in ("gateway", "dns"):
        assert SERVICES[name]["volumes"] == ["replica-secrets:/secrets/clients:ro"]
        assert SERVICES[name].keys().isdisjoint({"hostname", "container_name"})


def test_secrets_are_written_once_and_each_process_has_valid_settings(tmp_path):
    def local(text):
        text = text.replace(OWN_ADDRESS, "10.0.0.7").replace("0.0.0.0", "10.0.0.7")
        return text.replace("/secrets", str(tmp_path)).replace("$$", "$")

    def initialize():
        script = f'rostra() {{ "{sys.executable}" -m rostra "$@"; }}\n' + local(SERVICES["init"]["command"][0])
        subprocess.run(["sh", "-ec", script], check=True, timeout=120)
        return {file.read_text() for file in (tmp_path / "servers").iterdir()}

    for name in ("admin", "servers", "clients", "config"):
        (tmp_path / name).mkdir()
    secrets = initialize()
    assert len(secrets) == 5
    assert initialize() == secrets
    (tmp_path / "admin/invite").rename(tmp_path / "clients/edge.invite")
    for name in (*SERVERS, "gateway", "dns"):
        role, *words = SERVICES[name]["command"]
        variables = {key: local(value) for key, value in SERVICES[name]["environment"].items()}
        settings = load(words, variables, role=None if role == "agent" else role).settings
        assert (settings.acl.enabled, settings.roles.is_replica) == (True, name not in SERVERS)
        if name in SERVERS:
            assert settings.external_checks.enabled
            assert settings.external_checks.token == (tmp_path / "admin/runner.token").read_text().strip()
            own_role, number = name.split("-")
            assert len(settings.join.retry_join) >= 3
            assert variables["ROSTRA_ADVERTISE_ADDR"] == "10.0.0.7", "without it, consensus exits"
            assert variables["ROSTRA_NODE_NAME"] == f"server-{number}"
            assert {f"-{other}={other}-{number}:8503" for other in ROLES if other != own_role} <= set(words)


def test_the_load_balancer_uses_the_tested_file_of_the_guide():
    [guide] = [step.text for step in steps(DEPLOY.parent / "docs/guides/operate/hosts.md") if step.name == "haproxy.cfg"]
    assert guide.replace("9090", "9107") in (DEPLOY / "docker/balancer.cfg").read_text()
