"""Flags and requests for servers with ACLs and certificates that are set up manually."""

from typing import Any, Final

from tests.support.waiting import eventually

from ..harness.machines import Machine
from ..tls.pki import Pki
from .grpc_calls import Certificate

ROOT: Final = "secret of the management token"
ACL: Final = f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" }} }}'
NAMES: Final = "verify_server_hostname = true"


def put(server: Machine, path: str, body: Any) -> Any:
    def ask() -> Any:
        response = server.api.ask("PUT", path, body, headers={"X-Consul-Token": ROOT})
        assert response.status_code == 200, response.text
        return response.json()

    return eventually(ask, 30, f"{server.name} writes {path}")


def made(pki: Pki, kind: str, *flags: str) -> Certificate:
    return (pki.ca_file, *pki.make(kind, *flags, f"-ca={pki.ca_file}", f"-key={pki.work}/consul-agent-ca-key.pem"))


def tls_flag(certificate: Certificate, more: str = NAMES) -> str:
    authority, chain, key = certificate
    return f'-hcl=tls {{ internal_rpc {{ ca_file = "{authority}" cert_file = "{chain}" key_file = "{key}" {more} }} }}'
