"""The real API server of Kubernetes, on etcd. ``./install`` puts it into /opt. No controller and no pod runs: the tests write what
those would. The fixture ``api_server`` shares one server among the tests of this directory, so each module uses namespaces of its own."""

import os
import shutil
import subprocess
from collections.abc import Generator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import httpx
import pytest
import yaml

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.common.net.client_tls import client_context
from tests.support.ports import free_port
from tests.support.waiting import eventually

PROGRAMS = Path(os.environ.get("ROSTRA_KUBERNETES", "/opt/rostra-kubernetes"), "bin")
HOST = "127.0.0.1"
ADMIN, READER = "token-of-admin", "token-of-reader"
"""The user ``reader`` has only the permissions that a test gives."""


class ApiServer(NamedTuple):
    """``api`` has all permissions."""

    directory: Path
    port: int
    api: httpx.Client

    def create(self, path: str, name: str, **body: Any) -> Any:
        response = self.api.post(path, json={**body, "metadata": {"name": name, **body.get("metadata", {})}})
        assert response.is_success, response.text
        return response.json()

    def kubeconfig(self, user: Mapping[str, Any], **cluster: Any) -> str:
        """Writes a file whose second context is the current one."""
        endpoint = {"server": f"https://{HOST}:{self.port}", "certificate-authority": "ca.crt", **cluster}
        document = {
            "current-context": "b",
            "contexts": [{"name": "a", "context": {"cluster": "none"}}, {"name": "b", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": endpoint}],
            "users": [{"name": "u", "user": dict(user)}],
        }
        (self.directory / "kubeconfig").write_text(yaml.safe_dump(document))
        return str(self.directory / "kubeconfig")


@contextmanager
def running(directory: Path) -> Generator[ApiServer]:
    if not ((PROGRAMS / "kube-apiserver").exists() and shutil.which("etcd")):
        pytest.skip("needs etcd, and kube-apiserver from tests/interop/kubernetes/install")
    now = datetime.now(UTC)
    authority = make_authority(now, 1)
    own = make_certificate(authority, "server", now, 1, ["kubernetes"], [HOST])  # also for a client with the name "kubernetes"
    files = {"ca.crt": authority.certificate, "own.crt": own.certificate, "own.key": own.key, "token": f"{READER}\n".encode()}
    for name, content in {**files, "tokens.csv": f"{ADMIN},admin,1,system:masters\n{READER},reader,2\n".encode()}.items():
        (directory / name).write_bytes(content)
    port, store, peer = free_port(), f"http://{HOST}:{free_port()}", f"http://{HOST}:{free_port()}"
    etcd = ["etcd", f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]  # fmt: skip
    server = [str(PROGRAMS / "kube-apiserver"), f"--etcd-servers={store}",
              f"--bind-address={HOST}", f"--advertise-address={HOST}", f"--secure-port={port}",
              "--tls-cert-file=own.crt", "--tls-private-key-file=own.key", "--client-ca-file=ca.crt", "--token-auth-file=tokens.csv",
              "--service-account-key-file=own.key", "--service-account-signing-key-file=own.key", "--service-account-issuer=test",
              "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount", "--endpoint-reconciler-type=none",
              "--service-cluster-ip-range=10.0.0.0/24", "--watch-cache=false"]  # fmt: skip
    with ExitStack() as stack:
        log = stack.enter_context((directory / "log").open("wb"))
        for command in (etcd, server):
            process = subprocess.Popen(command, cwd=directory, env={"PATH": os.environ["PATH"]}, stdout=log, stderr=log)
            stack.enter_context(process)
            stack.callback(process.kill)
        tls, headers = client_context(ca_file=str(directory / "ca.crt")), {"Authorization": f"Bearer {ADMIN}"}
        api = stack.enter_context(httpx.Client(base_url=f"https://{HOST}:{port}", verify=tls, headers=headers, trust_env=False, timeout=60))

        def is_ready() -> bool:
            assert process.poll() is None, (directory / "log").read_text()[-2000:]
            with suppress(httpx.TransportError):
                return api.get("/readyz").is_success
            return False

        eventually(is_ready, 90.0, "the API server is ready")
        yield ApiServer(directory, port, api)
