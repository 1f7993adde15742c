"""Finds the address and credentials for the Kubernetes API, from the pod's service account or from the current context of a kubeconfig
(https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/).

Error messages never quote the file, because it holds secrets.
"""

import json
import os
import ssl
import subprocess
from base64 import b64decode, b64encode
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

lazy import yaml

from rostra.common.environment import child_environment
from rostra.common.files.memory_files import memory_file
from rostra.common.model.addresses import host_port
from rostra.common.net.client_tls import client_context
from rostra.errors import Unavailable

SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
PLUGIN_TIMEOUT_S: Final = 30.0


class ApiAccess(NamedTuple):
    """The address and credentials for the API. ``token`` is empty if ``tls`` has a client certificate instead. ``server_name`` and
    ``proxy`` are empty unless a kubeconfig sets them."""

    server: str
    tls: ssl.SSLContext
    token: str
    server_name: str = ""
    proxy: str = ""
    is_from_plugin: bool = False


def read_access(kubeconfig: str) -> ApiAccess:
    """Reads the kubeconfig, or the pod's service account if the path is empty. Blocks. Raises ``Unavailable`` or ``OSError``."""
    try:
        return _from_file(kubeconfig) if kubeconfig else _in_pod()
    except (AttributeError, LookupError, TypeError, ValueError, RuntimeError) as error:
        raise Unavailable(f"{kubeconfig or SERVICE_ACCOUNT} contains a malformed value ({type(error).__name__})") from None


def _in_pod() -> ApiAccess:
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
    if not host or not port:
        raise Unavailable("not running in a pod, and ~/.kube/config does not exist: specify a kubeconfig")
    token = _token((SERVICE_ACCOUNT / "token").read_text())
    return ApiAccess(f"https://{host_port(host, int(port))}", client_context(ca_file=str(SERVICE_ACCOUNT / "ca.crt")), token)


def _from_file(path: str) -> ApiAccess:
    file = Path(path).expanduser()
    document = _parsed(file.read_bytes())
    if not isinstance(document, dict):
        raise Unavailable(f"{path} is not a kubeconfig")
    context = _entry(document, "context", document.get("current-context"))
    cluster = _entry(document, "cluster", context.get("cluster"))
    user = _entry(document, "user", context["user"]) if context.get("user") else {}
    if unknown := {"auth-provider", "username", "as"}.intersection(user):
        raise Unavailable(f"{path}: a user with {min(unknown)} is not supported: use a token, a certificate or exec")

    def content(entry: Mapping[str, Any], name: str) -> str:
        if entry.get(f"{name}-data"):
            return b64decode(entry[f"{name}-data"]).decode()
        return Path(file.parent, entry[name]).read_text() if entry.get(name) else ""

    authorities = content(cluster, "certificate-authority")
    from_plugin = _credentials_of_plugin(user["exec"], _cluster_info(cluster, authorities), file.parent) if user.get("exec") else {}
    tls = client_context(is_verified=not cluster.get("insecure-skip-tls-verify"), authorities=authorities)
    if certificate := from_plugin.get("clientCertificateData") or content(user, "client-certificate"):
        _load_client_certificate(tls, certificate, from_plugin.get("clientKeyData") or content(user, "client-key"))
    token = _token(from_plugin.get("token") or content(user, "tokenFile") or user.get("token") or "")
    server, name, proxy = (str(cluster.get(key) or "") for key in ("server", "tls-server-name", "proxy-url"))
    return ApiAccess(server, tls, token, name, proxy, is_from_plugin=bool(from_plugin))


def _parsed(text: bytes) -> object:
    with suppress(ValueError):  # JSON may have tabs, which PyYAML refuses
        return json.loads(text)
    with suppress(yaml.YAMLError):
        return yaml.safe_load(text)
    return None


def _entry(document: Mapping[str, Any], kind: str, name: object) -> Mapping[str, Any]:
    for entry in document.get(f"{kind}s") or ():
        if entry.get("name") == name:
            return entry.get(kind) or {}
    raise Unavailable(f"the current {kind} is missing from the kubeconfig")


def _token(text: str) -> str:
    token = text.strip()
    if not (token.isascii() and token.isprintable()):
        raise Unavailable("the token contains a character that is not allowed in an HTTP header")
    return token


def _load_client_certificate(tls: ssl.SSLContext, certificate: str, key: str) -> None:
    """Loads the certificate and key through in-memory files, because OpenSSL reads a key only from a file."""
    both = f"{certificate}\n{key}".encode()
    with memory_file(both) as chain_path, memory_file(both) as key_path:
        tls.load_cert_chain(chain_path, key_path, password="")


def _cluster_info(cluster: Mapping[str, Any], authorities: str) -> Mapping[str, Any]:
    """Returns the cluster info for a plugin (https://kubernetes.io/docs/reference/config-api/client-authentication.v1/)."""
    info = {key: cluster.get(key) for key in ("server", "tls-server-name", "insecure-skip-tls-verify", "proxy-url", "disable-compression")}
    extensions = {each["name"]: each.get("extension") for each in cluster.get("extensions") or ()}
    info["certificate-authority-data"] = b64encode(authorities.encode()).decode()
    info["config"] = extensions.get("client.authentication.k8s.io/exec")
    return {key: value for key, value in info.items() if value}


def _credentials_of_plugin(plugin: Mapping[str, Any], cluster: Mapping[str, Any], directory: Path) -> Mapping[str, str]:
    """Runs a credential plugin, as used by the kubeconfigs of EKS, GKE and AKS, and returns its credentials
    (https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins)."""
    program = str(directory.absolute() / plugin["command"]) if "/" in plugin["command"] else plugin["command"]
    spec = {"interactive": False, **({"cluster": cluster} if plugin.get("provideClusterInfo") else {})}
    variables = {each["name"]: each["value"] for each in plugin.get("env") or ()}
    variables["KUBERNETES_EXEC_INFO"] = json.dumps({"apiVersion": plugin.get("apiVersion"), "kind": "ExecCredential", "spec": spec})
    command = [program, *(each.encode("utf-8", "surrogateescape") for each in plugin.get("args") or ())]
    try:
        done = subprocess.run(  # noqa: S603
            command,
            env=child_environment() | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            check=False,
            timeout=PLUGIN_TIMEOUT_S,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"the credential plugin {program} timed out after {PLUGIN_TIMEOUT_S:g} s") from None
    if done.returncode:
        raise Unavailable(f"the credential plugin {program} exited with code {done.returncode}")
    return dict(json.loads(done.stdout)["status"])
