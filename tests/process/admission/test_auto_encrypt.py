"""Consul's ``auto_encrypt``: servers with certificates of their own issue those of the clients."""

import ssl
import uuid
from pathlib import Path

import httpx

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import site_in
from tests.process.tls.pki import Pki
from tests.support.ports import free_port
from tests.support.waiting import eventually

ROOTS = "/v1/connect/ca/roots?pem=true"


def test_a_client_gets_its_certificate_with_its_token_and_every_server_accepts_it(tmp_path: Path) -> None:
    pki, token, https = Pki(tmp_path / "pki"), str(uuid.uuid4()), free_port()
    tls = f'-hcl=ca_file = "{pki.ca_file}" verify_outgoing = true verify_server_hostname = true'
    with site_in(tmp_path, tls, '-hcl=acl { enabled = true default_policy = "deny" }', '-hcl=certificate_lifetime = "1h"') as site:
        site.token = token
        of_servers = (
            "-server",
            pki.block(more="verify_incoming = true"),
            f"-grpc-port={site.ports.grpc}",
            f'-hcl=auto_encrypt {{ allow_tls = true }} acl {{ tokens {{ master = "{token}" default = "{token}" }} }}',
        )
        one = site.machine("one").start(*of_servers, "-bootstrap").serves()
        client = site.machine("client").start(
            f"-retry-join={one.host}", f"-https-port={https}", '-hcl=auto_encrypt { tls = true dns_san = ["web.example"] }'
        )
        assert "node:write" in client.processes[0].wait_for_line("failed to renew node certificates", SOON_S)

        client.kill()
        client.start(*client.processes[0].arguments[-3:], f'-hcl=acl {{ tokens {{ agent = "{token}" dns = "{token}" }} }}').serves()
        trust = ssl.create_default_context(cafile=one.data / "admission" / "authority.pem")
        with httpx.Client(verify=trust, trust_env=False) as secure:
            url = f"https://{client.host}:{https}/v1/status/leader"
            assert eventually(lambda: secure.get(url, extensions={"sni_hostname": "web.example"}).is_success, SOON_S)

        # The second server has another authority for clients. It takes over, and the client goes on.
        two = site.machine("two").start(*of_servers, f"-retry-join={one.host}").serves()
        eventually(lambda: client.voters() == {"one", "two"}, SOON_S)
        eventually(lambda: (two.data / "admission" / "client-authorities.pem").read_text().count("BEGIN") == 2, SOON_S)
        eventually(lambda: client.api.get(ROOTS).text.count("BEGIN") == 2, SOON_S)
        fetched = ssl.create_default_context(cadata=client.api.get(ROOTS).text)
        assert two.api.get(ROOTS).text.count("BEGIN") == 2
        one.cli("leave")
        one.processes[0].wait(SOON_S)
        client.serves()
        authority = (two.data / "admission" / "authority.pem").read_text()
        eventually(lambda: (client.data / "admission" / "authority.pem").read_text() == authority, SOON_S)
        eventually(lambda: client.api.get(ROOTS).text.startswith(authority), SOON_S)
        with httpx.Client(verify=fetched, trust_env=False) as secure:
            assert secure.get(url, extensions={"sni_hostname": "web.example"}).is_success
