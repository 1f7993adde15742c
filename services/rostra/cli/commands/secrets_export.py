"""``rostra secrets export``: writes the files of ``rostra init`` again, with the current secrets."""

from collections.abc import Sequence

from rostra.cli.commands.init import server_addresses
from rostra.cli.commands.secrets_directory import SecretsDirectory
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.output import print_line


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "secrets export",
        """
        Writes cluster.json, invite, authority.pem and admin.env into the directory DIR, with the current secrets. A revoked invitation in
        these files is replaced by a new one that never expires. backup.key, and the files of another cluster, are left unchanged.

        It uses the token in DIR/admin.env. If that token is not valid in the cluster, supply a management token, which is then written to
        the files.
        """,
        arguments="DIR",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.values(
        "servers",
        "The server addresses, as for rostra init. Defaults to those in DIR/cluster.json; "
        "any that reach no server are replaced with the current addresses.",
        metavar="names",
    )
    options = parser.parse(arguments)
    servers, directory = server_addresses(options.servers), SecretsDirectory(options)
    directory.require_same_cluster(directory.holders()["Fingerprints"])
    with directory.locked():
        directory.export(servers)
    print_line("Replace the copies of cluster.json on the servers, and of invite on the clients. Running agents need no restart.")
