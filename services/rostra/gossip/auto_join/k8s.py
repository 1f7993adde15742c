"""Auto-join with ``provider=k8s``: finds the running pods that match the selectors
(https://kubernetes.io/docs/reference/using-api/api-concepts/).

Unlike in Consul, a pod need not be ready: a server is ready only after it has joined the others.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote

from rostra.common.kubernetes.api import Api
from rostra.common.model.addresses import host_port
from rostra.common.programs.look_ups import kubeconfig_of

PORT_ANNOTATION: Final = "consul.hashicorp.com/auto-join-port"


def addresses(pairs: Mapping[str, str]) -> Sequence[str]:
    return asyncio.run(_addresses(pairs))


async def _addresses(pairs: Mapping[str, str]) -> Sequence[str]:
    on_host = pairs.get("host_network", "").lower() in ("true", "t", "1")
    path = f"/api/v1/namespaces/{quote(pairs.get('namespace') or 'default', safe='')}/pods"
    query = {"labelSelector": pairs.get("label_selector", ""), "fieldSelector": pairs.get("field_selector", "")}
    pages = Api(kubeconfig_of(pairs)).pages(path, query, dict)
    return [address async for pods, _ in pages for pod in pods if (address := address_of(pod, on_host=on_host))]


def address_of(pod: Mapping[str, Any], *, on_host: bool) -> str:
    """Returns the pod's join address, or an empty string if the pod is not running, has no address, or lacks the port that its annotation
    names."""
    status = pod.get("status", {})
    host: str = status.get("hostIP" if on_host else "podIP", "")
    if status.get("phase") != "Running" or not host:
        return ""
    name = pod["metadata"].get("annotations", {}).get(PORT_ANNOTATION)
    if not name:
        return host
    named = [port for container in pod["spec"]["containers"] for port in container.get("ports", ()) if port.get("name") == name]
    port = str(named[0].get("hostPort" if on_host else "containerPort", "") if named else name)
    return host_port(host, int(port)) if port.isascii() and port.isdigit() and 0 < int(port) < 65536 else ""
