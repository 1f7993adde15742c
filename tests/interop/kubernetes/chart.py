"""The chart in ``deploy/helm``, rendered by the real Helm, and what a kubelet makes of its containers."""

import re
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml

from tests.interop.kubernetes.api_server import PROGRAMS

CHART = Path(__file__).parents[3] / "deploy" / "helm"
NAMESPACE = "chart"
SERVERS = f"rostra-server.{NAMESPACE}.svc"
REPLICAS = "--set=dnsReplicas.enabled=true,gatewayReplicas.enabled=true"

type Objects = dict[str, Any]
"""By ``KIND/NAME``."""


def helm(*words: str) -> subprocess.CompletedProcess[str]:
    """Without ``--kubeconfig``, it knows no cluster."""
    if not (PROGRAMS / "helm").exists():
        pytest.skip("needs helm from tests/interop/kubernetes/install")
    environment = {"HOME": "/nonexistent", "KUBECONFIG": "/dev/null"}
    return subprocess.run([str(PROGRAMS / "helm"), *words], env=environment, capture_output=True, text=True, timeout=120, check=False)


def objects_in(text: str) -> Objects:
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in yaml.load_all(text, yaml.CSafeLoader) if each}


@cache
def rendered(*flags: str) -> Objects:
    done = helm("template", "rostra", str(CHART), "-n", NAMESPACE, *flags)
    assert done.returncode == 0, done.stderr
    return objects_in(done.stdout)


def pods_in(objects: Objects) -> dict[str, Any]:
    """The specs of the agents' pods, by component."""
    templates = [each["spec"]["template"] for each in objects.values() if each["kind"] in ("StatefulSet", "Deployment", "DaemonSet")]
    return {each["metadata"]["labels"]["app.kubernetes.io/component"]: each["spec"] for each in templates}


class Started(NamedTuple):
    """What a container begins with. ``files`` has the content of its ConfigMaps and Secrets, by path."""

    arguments: list[str]
    environment: dict[str, str]
    files: dict[str, str]

    def replaced(self, texts: Mapping[str, str]) -> Started:
        def replace(text: str) -> str:
            return re.sub("|".join(map(re.escape, texts)), lambda found: texts[found[0]], text)

        environment = {name: replace(value) for name, value in self.environment.items()}
        return Started([*map(replace, self.arguments)], environment, {replace(path): replace(text) for path, text in self.files.items()})

    def write_files(self, root: Path = Path("/")) -> None:
        for path, text in self.files.items():
            file = root / path.removeprefix("/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
            file.chmod(0o640)


def started(objects: Objects, pod: Any, container: Any, secrets: Mapping[str, Mapping[str, str]], name: str, address: str) -> Started:
    """``name`` and ``address`` stand for those of the pod and of its machine."""
    fields = {"metadata.name": name, "spec.nodeName": name, "status.podIP": address, "status.hostIP": address}
    environment: dict[str, str] = {}

    def expanded(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda found: environment[found[1]], text)

    for variable in container.get("env", ()):
        match variable:
            case {"value": value}:
                environment[variable["name"]] = expanded(value)
            case {"valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}:
                environment[variable["name"]] = secrets[secret][key]
            case _:
                environment[variable["name"]] = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
    files = {}
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    for mount in container["volumeMounts"]:
        match volumes.get(mount["name"]):
            case {"configMap": {"name": source}}:
                content = objects[f"ConfigMap/{source}"]["data"]
            case {"secret": {"secretName": source, "items": items}}:
                content = {item["path"]: secrets[source][item["key"]] for item in items}
            case {"secret": {"secretName": source, "optional": True}}:
                content = secrets.get(source, {})
            case {"secret": {"secretName": source}}:
                content = secrets[source]
            case _:
                content = {}
        files |= {f"{mount['mountPath']}/{key}": text for key, text in content.items()}
    return Started([*map(expanded, container["args"])], environment, files)
