"""What the certificate of a caller proves, read from real connections."""

from pathlib import Path
from typing import Any

import grpc
import pytest

from rostra.agent.tls.authority import KeyPair, make_authority, make_certificate
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.credentials import server_credentials
from rostra.agent.tls.material import utc_now
from rostra.agent.tls.peer_names import PeerNames
from rostra.common.listener.grpc_listener import GrpcListener
from rostra.common.listener.who_may_call import Peer
from rostra.common.rpc.channels import connect
from rostra.common.rpc.handlers import Handlers
from rostra.config.settings import Tls, TlsSettings
from tests.support.ports import Ports

AUTHORITY = make_authority(utc_now(), 100)


def certificate(*names: str) -> KeyPair:
    return make_certificate(AUTHORITY, "client", utc_now(), 90, names)


class Node:
    """A process of a client agent in ``dc1``."""

    def __init__(self, directory: Path, *, verify_incoming: bool = True, verify_server_hostname: bool = True) -> None:
        self._directory = directory
        (directory / "ca").write_bytes(AUTHORITY.certificate)
        self.own = self.renew()
        files = {"ca_file": f"{directory}/ca", "cert_file": f"{directory}/cert", "key_file": f"{directory}/key", "ca_path": ""}
        usual: dict[str, Any] = {"tls_min_version": "TLSv1_2", "verify_incoming": verify_incoming}
        off = TlsSettings(**dict.fromkeys(files, ""), **usual)
        own = TlsSettings(**files, **usual, verify_server_hostname=verify_server_hostname)
        self.certificates = ProcessCertificates(Tls(https=off, grpc=off, internal_rpc=own))
        self.names = PeerNames(self.certificates, CertificateNames.of("dc1", "consul."))

    def renew(self) -> KeyPair:
        made = certificate("client.dc1.consul")
        (self._directory / "cert").write_bytes(made.certificate + AUTHORITY.certificate)
        (self._directory / "key").write_bytes(made.key)
        return made

    async def takes(self, caller: KeyPair) -> str:
        """The kinds of process that the caller proves to be."""

        async def judge(request: bytes, context: Any) -> bytes:
            return " ".join(peer.name for peer in Peer if self.names.proves(peer, context.auth_context())).encode()

        assert self.certificates.internal_rpc is not None
        address = f"127.61.0.1:{Ports.free('127.61.0.1').server}"
        handlers = Handlers({"/test.Who/Am": grpc.unary_unary_rpc_method_handler(judge)})
        listener = GrpcListener("door", [address], handlers, {}, server_credentials(self.certificates.internal_rpc, ask_clients=True))
        await listener.start()
        try:
            shown = grpc.ssl_channel_credentials(AUTHORITY.certificate, caller.key, caller.certificate)
            async with connect(address, shown, "client.dc1.consul") as channel:
                return str((await channel.unary_unary("/test.Who/Am")(b"", timeout=20)).decode())
        finally:
            await listener.stop()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("names", "kinds"),
    [
        ("server.dc1.consul", "SERVER NODE GOSSIP_MEMBER AGENT"),
        ("host SERVER.dc1.Consul", "SERVER NODE GOSSIP_MEMBER AGENT"),
        ("*.dc1.consul", "SERVER NODE GOSSIP_MEMBER AGENT"),
        ("client.dc1.consul localhost", "GOSSIP_MEMBER AGENT"),
        ("cli.dc1.consul", ""),
        ("server.dc2.consul client.dc2.consul", ""),
        ("n.server.dc1.consul server.dc1.consul.example.org myserver.dc1.consul *.consul *.server.dc1.consul", ""),
    ],
)
async def test_the_names_say_what_the_caller_is(tmp_path: Path, names: str, kinds: str) -> None:
    assert await Node(tmp_path).takes(certificate(*names.split())) == kinds


async def test_the_own_certificate_is_a_role_of_this_node_also_after_a_reload(tmp_path: Path) -> None:
    node = Node(tmp_path)
    renewed = node.renew()
    node.certificates.prepare()()
    assert (await node.takes(node.own), await node.takes(renewed)) == ("NODE GOSSIP_MEMBER AGENT", "NODE GOSSIP_MEMBER AGENT")


def test_the_common_name_counts_only_without_other_names(tmp_path: Path) -> None:
    names, subject = Node(tmp_path).names, {"x509_common_name": [b"server.dc1.consul"]}
    assert names.proves(Peer.SERVER, subject)
    assert not names.proves(Peer.SERVER, {**subject, "x509_subject_alternative_name": [b"10.0.0.1"]})
    assert not any(names.proves(peer, {}) for peer in Peer)


def test_certificates_can_authenticate_only_if_they_are_demanded_and_their_names_are_checked(tmp_path: Path) -> None:
    assert Node(tmp_path).names.can_authenticate
    assert not Node(tmp_path, verify_incoming=False).names.can_authenticate
    assert not Node(tmp_path, verify_server_hostname=False).names.can_authenticate
