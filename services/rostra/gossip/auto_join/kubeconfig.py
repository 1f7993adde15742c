"""How to reach the API of Kubernetes: with the service account of the pod, or by the current context of a kubeconfig
(https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/). No message has a part of the file, which holds secrets."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
from base64 import b64decode
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

from rostra.common.client_tls import client_context
from rostra.common.memory_files import memory_file
from rostra.common.model.addresses import host_port
from rostra.errors import Unavailable

SERVICE_ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")


class Access(NamedTuple):
    """``token`` is empty if ``tls`` has a certificate instead."""

    server: str
    tls: ssl.SSLContext
    token: str


def in_pod() -> Access:
    host, port = os.environ.get("KUBERNETES_SERVICE_HOST"), os.environ.get("KUBERNETES_SERVICE_PORT")
    if not host or not port:
        raise Unavailable("this is not a pod, and there is no ~/.kube/config: add kubeconfig=FILE")
    token = _token((SERVICE_ACCOUNT / "token").read_text())
    return Access(f"https://{host_port(host, int(port))}", client_context(ca_file=str(SERVICE_ACCOUNT / "ca.crt")), token)


def from_file(path: str) -> Access:
    import yaml

    file = Path(path).expanduser()
    try:
        document = yaml.safe_load(file.read_bytes())
    except yaml.YAMLError:
        document = None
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

    given = _credentials_of_plugin(user["exec"], cluster, file.parent) if user.get("exec") else {}
    tls = client_context(is_verified=not cluster.get("insecure-skip-tls-verify"), authorities=content(cluster, "certificate-authority"))
    if certificate := given.get("clientCertificateData") or content(user, "client-certificate"):
        _show(tls, certificate, given.get("clientKeyData") or content(user, "client-key"))
    if name := cluster.get("tls-server-name"):
        wrap = tls.wrap_socket
        tls.wrap_socket = lambda sock, **_: wrap(sock, server_hostname=name)  # type: ignore[method-assign]
    return Access(cluster.get("server", ""), tls, _token(given.get("token") or content(user, "tokenFile") or user.get("token") or ""))


def _entry(document: Mapping[str, Any], kind: str, name: object) -> Mapping[str, Any]:
    for entry in document.get(f"{kind}s") or ():
        if entry.get("name") == name:
            return entry.get(kind) or {}
    raise Unavailable(f"the kubeconfig lacks the current {kind}")


def _token(text: str) -> str:
    token = text.strip()
    if not (token.isascii() and token.isprintable()):  # the error of http.client would quote it
        raise Unavailable("the token has a character that a header cannot have")
    return token


def _show(tls: ssl.SSLContext, certificate: str, key: str) -> None:
    """OpenSSL takes a key only from a file. This file is in memory."""
    with memory_file(f"{certificate}\n{key}".encode()) as path:
        tls.load_cert_chain(path, password="")


def _credentials_of_plugin(plugin: Mapping[str, Any], cluster: Mapping[str, Any], folder: Path) -> Mapping[str, str]:
    """Runs a credential plugin, as the files of EKS, GKE and AKS have one
    (https://kubernetes.io/docs/reference/access-authn-authz/authentication/#client-go-credential-plugins)."""
    program = str(folder.absolute() / plugin["command"]) if "/" in plugin["command"] else plugin["command"]
    spec = {"interactive": False, **({"cluster": cluster} if plugin.get("provideClusterInfo") else {})}
    variables = {each["name"]: each["value"] for each in plugin.get("env") or ()}
    variables["KUBERNETES_EXEC_INFO"] = json.dumps({"apiVersion": plugin.get("apiVersion"), "kind": "ExecCredential", "spec": spec})
    command = [program, *(plugin.get("args") or ())]
    done = subprocess.run(command, env=os.environ | variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False)  # noqa: S603
    if done.returncode:
        raise Unavailable(f"the credential plugin {program} ended with {done.returncode}")
    return dict(json.loads(done.stdout)["status"])
