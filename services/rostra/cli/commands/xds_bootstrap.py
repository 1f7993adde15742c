"""``rostra xds bootstrap``: prints the configuration that a gRPC client needs to find services by ``xds:///NAME``."""

import json
import os
import socket
from collections.abc import Sequence
from typing import Any

from rostra.cli.flags import Parser
from rostra.cli.output import print_line
from rostra.errors import BadRequest

DEFAULT_ADDRESS = "127.0.0.1:8502"


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "xds bootstrap",
        """
        Prints the configuration with which any gRPC client finds services by the name xds:///SERVICE, with their health and weights. It
        contacts no agent.

            export GRPC_XDS_BOOTSTRAP_CONFIG="$(rostra xds bootstrap)"
        """,
    )
    parser.values(
        "grpc-addr",
        f"An agent's gRPC address: host:port or unix:/path. Default: {DEFAULT_ADDRESS}. May be repeated: "
        "if the first agent is down or cannot reach a server when the application starts, the next one is used.",
        metavar="address",
        convert=_address,
    )
    parser.value("zone", 'The zone of the application. It prefers instances on nodes with the same metadata "zone".', metavar="name")
    parser.value(
        "ca-file",
        "A file of CA certificates for verifying the agent's certificate. Without it, the connection is not encrypted.",
        metavar="path",
    )
    parser.value(
        "client-cert",
        "The client certificate that the application presents to an agent with verify_incoming. Requires -ca-file.",
        metavar="path",
    )
    parser.value("client-key", "The private key of the client certificate.", metavar="path")
    options = parser.parse(arguments)
    credentials = _credentials(options.ca_file, options.client_cert, options.client_key)
    print_line(json.dumps(_bootstrap(options.grpc_addr or [DEFAULT_ADDRESS], options.zone, credentials), indent=2))


def _credentials(ca_file: str, certificate: str, key: str) -> dict[str, Any]:
    """Returns the channel credentials of gRFC A65."""
    if bool(certificate) != bool(key):
        missing = "client-key" if certificate else "client-cert"
        raise BadRequest(f"-{missing} is missing: specify -client-cert and -client-key together", field=missing)
    if not ca_file:
        if certificate:
            raise BadRequest("-ca-file is missing: without it, the application does not use TLS or present a certificate", field="ca-file")
        return {"type": "insecure"}
    files = {"ca_certificate_file": ca_file, "certificate_file": certificate, "private_key_file": key}
    for path in filter(None, files.values()):
        with open(path, "rb"):
            pass  # checked here, because the gRPC client would not say which file is missing
    return {"type": "tls", "config": {name: os.path.abspath(path) for name, path in files.items() if path}}


def _bootstrap(addresses: Sequence[str], zone: str, credentials: dict[str, Any]) -> dict[str, Any]:
    servers = [{"server_uri": address, "channel_creds": [credentials], "server_features": ["xds_v3"]} for address in addresses]
    # Clients in Go and Node require a locality, even if it is empty.
    return {"xds_servers": servers, "node": {"id": socket.gethostname(), "locality": {"zone": zone}}}


def _address(text: str) -> str:
    host, _, port = text.rpartition(":")
    is_port = port.isascii() and port.isdecimal() and 0 < int(port) <= 65535
    if not text.startswith("unix:/") and not (host and "/" not in host and is_port):
        raise ValueError(f"{text!r} is neither host:port nor unix:/path")
    return text
