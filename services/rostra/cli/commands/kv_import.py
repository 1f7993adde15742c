"""``rostra kv import``: writes the keys from a file in the format of ``rostra kv export``."""

import json
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from rostra.cli.files import data_of, json_of
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import OK, Api
from rostra.cli.kv.key_store import KeyStore, has_hidden_characters
from rostra.cli.output import print_error, print_line, visible, with_progress
from rostra.client.transactions import BODY_SIZE_MAX, Batch, Write, batches
from rostra.common.text.base64_text import decode_base64
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest, Conflict

OPERATIONS_MAX: Final = 64
"""Consul's limit on the operations in one transaction."""
CONFLICT: Final = 409


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv import",
        """
        Imports the output of kv export: @FILE, - for standard input, or the JSON itself. Other keys are unchanged. An invalid file changes
        nothing.
        """,
        arguments="DATA",
    )
    add_server_flags(parser)
    parser.value("prefix", "The prefix that all keys are written under, such as sub/dir/.", metavar="prefix")
    options = parser.parse(arguments)
    entries = _entries(options.arguments)
    if prefix := options.prefix.strip("/"):
        if prefix.encode(errors="replace").decode() != prefix:
            raise BadRequest("Error! -prefix is not valid UTF-8", field="prefix")
        entries = [entry._replace(key=f"{prefix}/{entry.key.removeprefix('/')}") for entry in entries]
    api = Api(options)
    steps = list(batches(entries, OPERATIONS_MAX))
    # On a terminal, the printed key names show the progress. If they are redirected, a progress bar does.
    for batch in steps if sys.stdout.isatty() else with_progress(steps, "Importing"):
        _write(api, batch)
        for entry in batch.writes:
            print_line(f"Imported: {visible(entry.key)}")
    # Unusual names only cause a warning, because every export must be importable in full.
    if unusual := [entry.key for entry in entries if entry.key.startswith("/") or has_hidden_characters(entry.key)]:
        more = f" and {len(unusual) - 1} more" if len(unusual) > 1 else ""
        print_error(f"Warning: a leading slash or a non-printable character is now part of a name: {unusual[0]!r}{more}")


def _entries(arguments: Sequence[str]) -> list[Write]:
    """Returns the writes that the argument describes. Raises ``BadRequest`` for the first error."""
    if not arguments:
        raise BadRequest("Error! Missing DATA argument")
    if len(arguments) > 1:
        raise BadRequest(f"Error! Too many arguments (expected 1, got {len(arguments)})")
    if not arguments[0]:
        raise BadRequest("Error! Empty DATA argument")
    try:
        document = json_of(decode(data_of(arguments[0])))
    except ValueError as error:
        hint = f"; for the file of this name, write @{arguments[0]}" if _is_file(arguments[0]) else ""
        raise BadRequest(f"Cannot unmarshal data: {error}{hint}") from None
    if not isinstance(document, list | None):
        raise BadRequest("Cannot unmarshal data: it is not a list of keys")
    return [_entry(number, item) for number, item in enumerate(document or (), 1)]


def _is_file(argument: str) -> bool:
    try:
        return Path(argument).is_file()
    except OSError:  # too long for a name
        return False


def _entry(number: int, item: Any) -> Write:
    """Parses one entry. As in Consul, field names are case-insensitive, and an absent or null field is empty."""
    fields = {name.lower(): value for name, value in item.items()} if isinstance(item, dict) else {}
    key, flags, value = fields.get("key"), fields.get("flags") or 0, fields.get("value") or ""
    if not isinstance(key, str) or not key or key.encode(errors="replace").decode() != key:  # JSON can hold an unpaired surrogate
        raise BadRequest(f'Cannot unmarshal data: entry {number} has no "key"')
    if type(flags) is not int or not 0 <= flags < 2**64:
        raise BadRequest(f'Cannot unmarshal data: the "flags" of key {key} are not a whole number from 0 to {2**64 - 1}')
    if not isinstance(value, str):
        raise BadRequest(f'Cannot unmarshal data: the "value" of key {key} is not a text in base64')
    for scope in ("namespace", "partition"):
        if fields.get(scope) not in (None, "", "default"):
            raise BadRequest(f'Cannot unmarshal data: key {key} has a "{scope}"; only the "default" {scope} is supported')
    try:
        return Write(key, flags, decode_base64(value))
    except ValueError as error:
        raise BadRequest(f"Error base 64 decoding value for key {key}: {error}") from None


def _write(api: Api, batch: Batch) -> None:
    first = batch.writes[0]
    doing = f"Error! Failed writing data for key {first.key}"
    # A value that is too large for a transaction is alone in its batch, and is written with a plain PUT.
    if len(batch.body) > BODY_SIZE_MAX:
        KeyStore(api).put(first.key, first.value, {"flags": str(first.flags)}, doing)
        return
    response = api.request("PUT", "/v1/txn", doing, body=batch.body, accepted=(OK, CONFLICT))
    if response.status == CONFLICT:
        error = json.loads(response.body)["Errors"][0]
        raise Conflict(f"Error! Failed writing data for key {batch.writes[error['OpIndex']].key}: {error['What']}")
