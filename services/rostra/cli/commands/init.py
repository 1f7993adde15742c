"""``rostra init``: generates the secrets of a new cluster, before any agent runs."""

import contextlib
import os
import re
import shlex
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from rostra.cli.files import FOR_OWNER
from rostra.cli.flags import Parser
from rostra.cli.output import print_line, reason_of
from rostra.common.admission.cluster_file import ClusterFile, FirstTokens
from rostra.common.files.durable import make_directory, sync_directory
from rostra.common.model.addresses import host_port
from rostra.common.system import sync_file
from rostra.errors import BadRequest, Conflict, Unavailable
lazy from rostra.agent.admission.startup import new_cluster_secrets
lazy from rostra.agent.tls.connector import CertificateNames
lazy from rostra.common.backup.seal import new_key
lazy from rostra.config import load
lazy from rostra.gossip.joining import split

ADMISSION_PORT: Final = 8303
NAME_MAX: Final = 64
"""The maximum length of the common name in a certificate (RFC 5280, appendix A.1)."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "init",
        """
        Writes the secrets of a new cluster into the directory DIR. It does not need an agent, and never overwrites a file.

            cluster.json   for every server: rostra agent -init-from cluster.json
            invite         for every client: rostra agent -invite-file invite
            admin.env      the management token, with full permissions
            authority.pem  the CA certificate, which verifies the agents' certificates
            backup.key     decrypts backups; do not store it on a server
        """,
        arguments="DIR",
        arguments_max=1,
    )
    parser.values(
        "servers",
        f"Comma-separated server names or addresses. Use NAME:PORT if their admission port is not {ADMISSION_PORT}. Without it, every "
        "agent needs -retry-join.",
        metavar="names",
    )
    parser.value("datacenter", "The name of the datacenter.", default="dc1", metavar="name")
    parser.value("domain", "The cluster's DNS domain.", default="consul", metavar="name")
    parser.switch("no-seal", "Do not encrypt backups or write backup.key. Anyone who can read a backup can then act as a server.")
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("Specify the directory for the secrets: rostra init DIR")
    directory = options.arguments[0]
    servers = server_addresses(options.servers)
    datacenter, domain = _validated_names(options.datacenter, options.domain)
    # The key pair for backups: ``identity`` decrypts them, and the servers encrypt ("seal") them with the public key ``seal_to``.
    identity, seal_to = ("", "") if options.no_seal else new_key()
    # the secrets of the management token, and of the invitations for servers and for clients
    tokens = FirstTokens(str(uuid.uuid4()), str(uuid.uuid4()), str(uuid.uuid4()))
    cluster = ClusterFile(datacenter, servers, replace(new_cluster_secrets(domain), seal_to=seal_to), tokens)
    files = {
        "cluster.json": cluster.text,
        "invite": f"{cluster.invite(for_servers=False).text}\n",
        "admin.env": f"export CONSUL_HTTP_TOKEN={tokens.management}\n",
        "authority.pem": cluster.cluster_secrets.authority,
        **({"backup.key": identity} if identity else {}),
    }
    _write_all(directory, files)
    print_line(_next_steps(directory, cluster))


def server_addresses(values: Sequence[str]) -> tuple[str, ...]:
    """Returns the addresses from the flag ``-servers``, each with the port at which the server admits new nodes."""
    return tuple(dict.fromkeys(_address(each.strip()) for names in values for each in names.split(",")))


def _address(text: str) -> str:
    with contextlib.suppress(BadRequest):
        host, port = split(text, ADMISSION_PORT)
        if re.fullmatch(r"[\w.-]{1,253}|[0-9A-Fa-f.]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*", host, re.ASCII):
            return host_port(host, port)
    raise BadRequest(f"-servers: invalid address {text!r}: expected NAME or NAME:PORT", field="servers")


def _validated_names(datacenter: str, domain: str) -> tuple[str, str]:
    """Returns the datacenter and the domain, validated and normalized as an agent would do it."""
    settings = load(["-dev", f"-datacenter={datacenter}", f"-domain={domain}"], {}).settings
    datacenter, domain = settings.identity.datacenter, settings.dns.domain
    if len(name := CertificateNames.of(datacenter, domain).server) > NAME_MAX:
        raise BadRequest(f"-datacenter, -domain: {name} exceeds the limit of {NAME_MAX} characters for a certificate name", field="domain")
    return datacenter, domain


def _write_all(directory: str, files: Mapping[str, str]) -> None:
    """Writes all files, or leaves none."""
    paths = {os.path.join(directory, name): text for name, text in files.items()}
    if existing := next(filter(os.path.lexists, paths), None):
        raise Conflict(
            f"{existing} already exists: choose an empty directory. New secrets would not work with a cluster that uses the existing ones"
        )
    with contextlib.ExitStack() as undo:
        try:
            if not os.path.isdir(directory):
                make_directory(Path(directory))
                undo.callback(os.rmdir, directory)
            for path, text in paths.items():
                with open(path, "xb", opener=lambda name, flags: os.open(name, flags, FOR_OWNER)) as file:
                    undo.callback(os.unlink, path)
                    file.write(text.encode())
                    file.flush()
                    sync_file(file.fileno())
            sync_directory(Path(directory))
        except OSError as error:
            raise Unavailable(f"Error writing {error.filename or directory}: {reason_of(error)}") from None
        undo.pop_all()


def _next_steps(directory: str, cluster: ClusterFile) -> str:
    join = "" if cluster.servers else " -retry-join SERVER"
    count = len(cluster.servers) or 3
    copy = "the server only, and start it" if count == 1 else f"the {count} servers only, and start them in any order"
    backups = (
        "Store backup.key securely, away from the servers: backups cannot be restored without it."
        if cluster.cluster_secrets.seal_to
        else "Backups are not sealed (not encrypted): anyone who can read a backup can impersonate a server."
    )
    return f"""\
Wrote the secrets of a new cluster to {directory}

Copy cluster.json to {copy}. -bootstrap-expect must be the total number of servers:
    rostra agent -init-from cluster.json -bootstrap-expect {count}{join} -data-dir /var/lib/rostra -ui -https-bind 0.0.0.0 -https-port 8501
Add -backup-to with a directory on remote storage, or s3://BUCKET/PREFIX. Otherwise, backups stay on each server's own disk.
Copy the invite file to each client, and start its agent:
    rostra agent -invite-file invite{join} -data-dir /var/lib/rostra
To run commands on one of these machines, load the management token:
    . {shlex.quote(os.path.join(os.curdir, directory, "admin.env"))}

{backups}"""
