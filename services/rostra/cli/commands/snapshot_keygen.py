"""``rostra snapshot keygen``: generates a key for encrypted backups. Needs no agent."""

import os
from collections.abc import Sequence
from pathlib import Path

from rostra.cli.flags import Parser
from rostra.cli.output import print_line, reason_of
from rostra.common.backup.seal import new_key
from rostra.common.files.durable import changing_directory
from rostra.common.system import sync_file
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot keygen",
        """
        Writes a new backup decryption key to FILE, which must not exist. Keep it away from the servers. Prints the public key, which is the
        value for backup.seal_to on each server.
        """,
        arguments="FILE",
        arguments_max=1,
    )
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("Missing FILE argument")
    path, (text, recipient) = Path(options.arguments[0]), new_key()
    try:
        with changing_directory(path.parent), open(path, "x", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.write(text)
            file.flush()
            sync_file(file.fileno())
    except OSError as error:
        raise BadRequest(f"Error writing the key: {path}: {reason_of(error)}") from None
    print_line(recipient)
