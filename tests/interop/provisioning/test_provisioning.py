"""Ansible and Terraform set up access control in a real Consul and in rostra. A second run
finds nothing to change.

``./install`` brings both. What is not here is skipped, also where real peers are required.
"""

import json
import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ..access.agents import ROOT, guarded_consul, guarded_rostra
from .tools import TOOLS, run

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

HERE = Path(__file__).parent
OWN = re.compile(r"Hash|.*Index|.*Time|ID|AccessorID|SecretID|Links?")
"""Fields that differ by nature."""
BUILT_IN = ("00000000-0000-0000-0000-000000000001", "00000000-0000-0000-0000-000000000002")
"""The policy that exists from the start, with a description of its own."""


@pytest.fixture(scope="module")
def agents(require: Callable[..., None], tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """The HTTP addresses of both."""
    require("consul")
    with ExitStack() as stack:
        started = {name: stack.enter_context(start(tmp_path_factory.mktemp(name)))
                   for name, start in (("consul", guarded_consul), ("rostra", guarded_rostra))}  # fmt: skip
        yield {name: f"{host}:{ports.http}" for name, (host, ports) in started.items()}


@pytest.fixture(scope="module")
def public_key() -> str:
    """Of an issuer of credentials."""
    return ec.generate_private_key(ec.SECP256R1()).public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


def records(address: str) -> dict[str, Any]:
    """What the tools created, without what differs by nature."""

    def same(value: Any) -> Any:
        if isinstance(value, dict):
            return {name: same(each) for name, each in value.items() if not OWN.fullmatch(name)}
        return [same(each) for each in value] if isinstance(value, list) else value

    with httpx.Client(base_url=f"http://{address}/v1/", headers={"X-Consul-Token": ROOT}, trust_env=False, timeout=30) as client:
        kinds = ("policies", "roles", "tokens", "auth-methods", "binding-rules")
        found = {kind: same([each for each in client.get(f"acl/{kind}").json() if each.get("ID") not in BUILT_IN]) for kind in kinds}
        # The list of Consul 1.8.7 lacks fields that 1.22 documents.
        found["auth-methods"] = [same(client.get(f"acl/auth-method/{each['Name']}").json()) for each in found["auth-methods"]]
        return {
            **{kind: sorted(map(partial(json.dumps, sort_keys=True), each)) for kind, each in found.items()},
            "keys": client.get("kv/?keys").text,
        }


def delete_records(address: str, *descriptions: str) -> None:
    """Deletes the tokens and policies with these descriptions."""
    with httpx.Client(base_url=f"http://{address}/v1/acl/", headers={"X-Consul-Token": ROOT}, trust_env=False, timeout=30) as client:
        for kind, listing, key in (("token", "tokens", "AccessorID"), ("policy", "policies", "ID")):
            for record in client.get(listing).json():
                if record["Description"] in descriptions:
                    client.delete(f"{kind}/{record[key]}").raise_for_status()


def test_ansible(agents: dict[str, str], public_key: str, tmp_path: Path) -> None:
    playbook = TOOLS / "ansible" / "bin" / "ansible-playbook"
    if not playbook.exists():
        pytest.skip(f"needs Ansible: {HERE}/install ansible")
    hosts = {name: dict(zip(("address", "http_port"), address.split(":"), strict=True)) for name, address in agents.items()}
    common = {"management_token": ROOT, "public_key": public_key, "ansible_python_interpreter": str(playbook.with_name("python"))}
    (tmp_path / "hosts.json").write_text(json.dumps({"all": {"hosts": hosts, "vars": common}}))
    environment = {"ANSIBLE_COLLECTIONS_PATH": str(TOOLS / "collections"), "ANSIBLE_HOME": str(tmp_path), "ANSIBLE_NOCOLOR": "1"}
    command = [str(playbook), "-i", "hosts.json", str(HERE / "site.yml")]
    first, second = (run([*command, *more], tmp_path, **environment) for more in ([], ["--limit=rostra"]))
    assert re.findall(r"(\w+) +: ok=7 +changed=(\d)", first) == [("consul", "6"), ("rostra", "6")]
    assert re.findall(r"(\w+) +: ok=7 +changed=(\d)", second) == [("rostra", "0")]
    assert records(agents["rostra"]) == records(agents["consul"])


def test_terraform(agents: dict[str, str], public_key: str, tmp_path: Path) -> None:
    terraform = TOOLS / "terraform" / "bin" / "terraform"
    if not terraform.exists():
        pytest.skip(f"needs Terraform: {HERE}/install terraform")
    (tmp_path / "terraform.rc").write_text("")
    shutil.copy(HERE / "main.tf", tmp_path)
    (tmp_path / "key.pem").write_text(public_key)
    common = {"CHECKPOINT_DISABLE": "1", "TF_CLI_CONFIG_FILE": str(tmp_path / "terraform.rc"), "CONSUL_HTTP_TOKEN": ROOT}
    run([str(terraform), "init", f"-plugin-dir={TOOLS / 'terraform' / 'plugins'}"], tmp_path, **common)
    before = records(agents["rostra"])

    def change(what: str, name: str, *options: str) -> list[str]:
        """What was added, changed and destroyed."""
        command = [str(terraform), what, "-auto-approve", "-input=false", "-no-color", f"-state={name}.tfstate", *options]
        return re.findall(r"(\d+) (?:added|changed|destroyed)", run(command, tmp_path, **common, CONSUL_HTTP_ADDR=agents[name]))

    assert [change("apply", name) for name in agents] == [["6", "0", "0"]] * 2
    assert records(agents["rostra"]) == records(agents["consul"])
    assert change("apply", "rostra") == ["0", "0", "0"]
    assert change("destroy", "rostra") == ["6"]
    assert records(agents["rostra"]) == before

    only_token = "-target=consul_acl_token.warehouse"
    assert change("apply", "rostra", only_token) == ["3", "0", "0"]
    delete_records(agents["rostra"], "Warehouse", "Keys of the warehouse")
    assert change("apply", "rostra", only_token) == ["2", "1", "0"], "the token and the policy are created again, and the role is linked"
    assert change("destroy", "rostra") == ["3"]
