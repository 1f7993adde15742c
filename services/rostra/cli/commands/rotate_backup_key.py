"""``rostra rotate backup-key``: replaces the key with which backups are encrypted ("sealed").

The private key is saved to disk before any server encrypts with the public key.
"""

import json
from collections.abc import Sequence
from pathlib import Path

from rostra.cli.commands.rotate import PATH, wait_for_backup
from rostra.cli.files import write_atomically
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_line, reason_of
from rostra.common.backup.seal import new_key, private_keys, public_key
from rostra.common.backup.sources import MAX_KEY_FILE_BYTES
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, Conflict


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "rotate backup-key",
        """
        Adds a new key to FILE, makes all servers encrypt their backups with it, and waits until they have saved one. The previous keys stay
        in FILE, because earlier backups need them. FILE is created if it is missing. Keep it away from the servers.

        It needs a secure cluster. Otherwise, use the setting backup.seal_to.
        """,
        arguments="[FILE]",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("to", "An existing public key (age1…) to use instead of FILE.", metavar="key")
    options = parser.parse(arguments)
    if bool(options.arguments) == bool(options.to):
        raise BadRequest("Expected either FILE, to which a new key is added, or -to with a public key")
    api = Api(options)
    change_backup_key(api, Path(options.arguments[0]) if options.arguments else None, options.to or "")
    wait_for_backup(api)


def change_backup_key(api: Api, file: Path | None, to: str = "") -> str:
    """Makes the cluster encrypt its backups with a new key that is added to ``file``, or without a file with the public key ``to``.

    Returns the public key once the change is committed. Raises ``Conflict`` or ``Refused`` if a server would not use the key.
    """
    if file is None:
        try:
            public_key(to)
        except ValueError as error:  # it may be the private key, which must not be sent
            raise BadRequest(f"-to: {error}") from None
    else:
        before = api.get(PATH, "reading the state of the secrets", dict)["Backups"]
        if own := [each["Node"] for each in before["Servers"] if each["OwnKey"]]:
            raise Conflict(f"The setting backup.seal_to overrides the cluster's backup key: remove it on {', '.join(own)}, and restart")
        to = _add_key(file)
        print_line(f"Added a new key to {file}. Keep the whole file: earlier backups need the previous keys.")
    api.request("PUT", f"{PATH}/backup-key", "changing the backup key", body=json.dumps({"Key": to}).encode())
    print_line(f"New backups are sealed to {to}.")
    return to


def _add_key(file: Path) -> str:
    """Appends a new private key to the file, and returns its public key. Refuses to change a file that contains anything but keys."""
    text, recipient = new_key()
    try:
        former = _keys_in(file)
        write_atomically(file.resolve(), (former + text).encode())
    except OSError as error:
        raise BadRequest(f"Error writing the key: {file}: {reason_of(error)}") from None
    except ValueError as error:
        raise BadRequest(f"{file} is not a backup key file: {error}") from None
    return recipient


def _keys_in(file: Path) -> str:
    """Returns the validated text of a key file with normalized line endings, or an empty string if the file is missing or blank."""
    if not file.exists():
        return ""
    if not file.is_file() or file.stat().st_size > MAX_KEY_FILE_BYTES:
        raise ValueError("it is too large, or not a regular file")
    text = decode(file.read_bytes(), errors="replace")
    if not text.strip():
        return ""
    private_keys(text)
    return "".join(f"{line}\n" for line in text.splitlines())
