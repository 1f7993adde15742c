"""``rostra tls ca create``: creates a CA for the certificates of a cluster."""

import os
from collections.abc import Sequence

from rostra.cli.files import FOR_ALL, FOR_OWNER, write_new
from rostra.cli.flags import Parser
from rostra.cli.output import print_line
from rostra.errors import Conflict
lazy from rostra.agent.tls.authority import make_authority
lazy from rostra.agent.tls.material import utc_now

DAYS = 1825


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "tls ca create",
        """
        Creates a certificate authority (CA) in the working directory: DOMAIN-agent-ca.pem, which is the ca_file of every agent, and
        DOMAIN-agent-ca-key.pem, which signs certificates and must not be copied to agents.
        """,
    )
    parser.value("cluster-id", "ID of the cluster. The CA gets the name spiffe://ID.DOMAIN.", metavar="id")
    parser.value("common-name", "Common name of the CA. Defaults to Agent CA and the serial number.", metavar="name")
    parser.number("days", "Validity period of the CA, in days from now.", default=DAYS)
    parser.value("domain", "Domain of the cluster, used in the file names.", default="consul", metavar="name")
    parser.switch("name-constraint", "Restrict the CA to names in the domain, localhost and the additional domains.")
    parser.values("additional-name-constraint", "Another domain for -name-constraint; may be repeated.", metavar="name")
    options = parser.parse(arguments)
    certificate_file, key_file = f"{options.domain}-agent-ca.pem", f"{options.domain}-agent-ca-key.pem"
    for path in (certificate_file, key_file):
        if os.path.lexists(path):
            raise Conflict(f"{path} already exists.")
    allowed = [*options.additional_name_constraint, options.domain, "localhost"] if options.name_constraint else []
    uri = f"spiffe://{options.cluster_id}.{options.domain}" if options.cluster_id else ""
    created = make_authority(utc_now(), options.days, allowed, common_name=options.common_name, uri=uri)
    write_new(key_file, created.key, FOR_OWNER)
    write_new(certificate_file, created.certificate, FOR_ALL)
    print_line(f"==> Saved {certificate_file}\n==> Saved {key_file}")
