"""``rostra tls cert create``: creates a certificate for an agent, or for a client of an agent."""

import os
from collections.abc import Sequence
from pathlib import Path

from rostra.cli.files import FOR_ALL, FOR_OWNER, write_new
from rostra.cli.flags import Namespace, Parser
from rostra.cli.output import print_line, reason_of
from rostra.errors import BadRequest
lazy from rostra.agent.tls.authority import KeyPair, make_certificate
lazy from rostra.agent.tls.material import utc_now

KINDS = ("server", "client", "cli")
DOMAIN = "#DOMAIN#"
WARNING = """==> WARNING: Server Certificates grants authority to become a
    server and access all state in the cluster including root keys
    and all ACL tokens. Do not distribute them to production hosts
    that are not server nodes. Store them as securely as CA keys."""


def run(arguments: Sequence[str]) -> None:
    parser = _parser()
    options = parser.parse(arguments)
    chosen = [kind for kind in KINDS if vars(options)[kind]]
    if len(chosen) != 1:
        raise BadRequest("Please provide either -server, -client, or -cli")
    if options.node and not options.server:
        raise BadRequest("-node requires -server")
    ca_file, ca_key_file = (path.replace(DOMAIN, options.domain) for path in (options.ca, options.key))
    authority = KeyPair(_read("CA", ca_file), _read("CA key", ca_key_file))
    names, addresses = _names(chosen[0], options)
    created = make_certificate(authority, chosen[0], utc_now(), options.days, names, addresses)
    certificate_file, key_file = _unused_file_names(f"{options.dc}-{chosen[0]}-{options.domain}")
    write_new(key_file, created.key, FOR_OWNER)
    write_new(certificate_file, created.certificate, FOR_ALL)
    if options.server:
        print_line(WARNING)
    print_line(f"==> Using {ca_file} and {ca_key_file}\n==> Saved {certificate_file}\n==> Saved {key_file}")


def _parser() -> Parser:
    parser = Parser(
        "tls cert create",
        """
        Creates a certificate and its key in the working directory, signed by the CA from rostra tls ca create: DC-KIND-DOMAIN-N.pem and
        DC-KIND-DOMAIN-N-key.pem, where N is the first unused number.
        """,
    )
    parser.switch("server", "For a server agent. Includes the name server.DC.DOMAIN, which verify_server_hostname requires.")
    parser.switch("client", "For a client agent.")
    parser.switch("cli", "For a user or application that connects to an agent with verify_incoming.")
    parser.value("dc", "The datacenter.", default="dc1", metavar="name")
    parser.value("domain", "The domain of the cluster.", default="consul", metavar="name")
    parser.value("node", "With -server: also include the name NODE.server.DC.DOMAIN.", metavar="name")
    parser.number("days", "Validity period of the certificate, in days from now.", default=365)
    parser.values("additional-dnsname", "An additional DNS name; localhost is always included; may be repeated.", metavar="name")
    parser.values(
        "additional-ipaddress", "An additional IP address; 127.0.0.1 is always included for agents; may be repeated.", metavar="address"
    )
    parser.value("ca", "The CA certificate file.", default=f"{DOMAIN}-agent-ca.pem", metavar="path")
    parser.value("key", "The CA key file.", default=f"{DOMAIN}-agent-ca-key.pem", metavar="path")
    return parser


def _names(kind: str, options: Namespace) -> tuple[list[str], list[str]]:
    """Returns the DNS names, the primary one first, and the IP addresses for the certificate. They are the same as Consul's."""
    own = f"{kind}.{options.dc}.{options.domain}"
    node_names = [f"{options.node}.{own}"] if options.node else []
    names = [name.strip() for name in options.additional_dnsname if name.strip()]
    addresses = [address.strip() for address in options.additional_ipaddress if address.strip()]
    return [own, *node_names, *names, "localhost"], addresses if kind == "cli" else [*addresses, "127.0.0.1"]


def _read(what: str, path: str) -> bytes:
    try:
        return Path(path).read_bytes()
    except OSError as error:
        raise BadRequest(f"Error reading {what}: open {path}: {reason_of(error)}") from None


def _unused_file_names(prefix: str) -> tuple[str, str]:
    """Returns the first pair of numbered file names for a certificate and its key of which neither exists."""
    number = 0
    while True:
        names = f"{prefix}-{number}.pem", f"{prefix}-{number}-key.pem"
        if not any(os.path.lexists(name) for name in names):
            return names
        number += 1
