"""``rostra kv export``: prints the keys of a cluster or of a backup as JSON, for ``rostra kv import``."""

import json
import os
import sys
from base64 import b64encode
from collections.abc import Iterable, Iterator, Sequence
lazy from typing import Final

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import NOT_FOUND, Api, Refused
from rostra.cli.kv.key_store import QUERYING, KeyStore, key_argument, path_of_key
from rostra.cli.output import Progress, print_bytes, print_error
from rostra.errors import BadRequest, Unavailable
lazy from rostra.cli.operations.snapshot_files import snapshot_file
lazy from rostra.common.backup.archive import BadSnapshot
lazy from rostra.common.backup.reader import SnapshotReader
lazy from rostra.common.model.keys import KeyValue

ESCAPES: Final = {ord(character): f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"}
"""The characters that Go's JSON encoder escapes for HTML safety. Escaping them too makes the output identical to Consul's."""
OUTPUT_BATCH_SIZE: Final = 64 * 1024
"""The number of characters that are collected for one write."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv export",
        """
        Prints all keys with the given prefix as JSON, each with its value in base64 and its flags; without a prefix, all keys. Locks are
        left out.

            rostra kv export config/ > config.json

        With -snapshot, reads the keys from a backup, and needs no agent. This restores one prefix, and changes nothing else:

            rostra kv export -snapshot friday.snap config/ | rostra kv import -
        """,
        arguments="[KEY_OR_PREFIX]",
    )
    parser.value(
        "snapshot", "The backup: a file, - for standard input, s3://BUCKET/KEY, or a directory or S3 prefix.", default=None, metavar="path"
    )
    parser.value("key-file", "With -snapshot: the key file for an encrypted backup. Defaults to ROSTRA_BACKUP_KEY_FILE.", metavar="path")
    add_server_flags(parser)
    options = parser.parse(arguments)
    argument = key_argument(options.arguments)
    if options.snapshot is not None:
        if options.datacenter:
            raise BadRequest("-datacenter cannot be used with -snapshot: a backup contains one datacenter", field="datacenter")
        _print(_stored_entries(options.snapshot, options.key_file, argument))
    elif options.key_file:
        raise BadRequest("-key-file needs -snapshot, which names the backup", field="key-file")
    else:
        api = Api(options, prints_lists=True)
        _print(_entries(_read(api, path_of_key(KeyStore(api).name_of(argument, is_prefix=True)))))


def _print(entries: Iterable[str]) -> None:
    """Prints the entries as they arrive. If they end with an error, the list stays open, so ``kv import`` refuses all of it."""
    pending, size, separator = ["["], 0, "\n"
    for entry in entries:
        pending += separator, entry
        size, separator = size + len(entry), ",\n"
        if size >= OUTPUT_BATCH_SIZE:
            print_bytes("".join(pending).encode())
            pending, size = [], 0
    print_bytes("".join([*pending, "]\n" if separator == "\n" else "\n]\n"]).encode())


def _stored_entries(path: str, key_file: str, argument: str) -> Iterator[str]:
    """Yields the JSON text of a backup's keys. The backup is verified only after the last one."""
    if not path:
        raise BadRequest("-snapshot is empty: name a backup", field="snapshot")
    prefixes = os.fsencode(argument), os.fsencode(argument.removeprefix("/"))
    reader, is_empty = SnapshotReader(only_keys=True), True
    try:
        with snapshot_file(path, "Reading", key_file, shows_progress=not sys.stdout.isatty()) as source:
            for record in reader.read(source.parts):
                if isinstance(record, KeyValue) and record.key.startswith(prefixes):
                    is_empty = False
                    yield _entry(_name(record.key), record.flags, b64encode(record.value).decode())
    except BadSnapshot as error:
        raise BadRequest(f"Error reading {path}: {error}") from None
    for finding in reader.findings:
        if finding.kind == "key":
            print_error(f"Warning: {finding}")
    if is_empty:
        wanted = f"no keys with the prefix {argument!r}" if argument else "no keys"
        raise BadRequest(f"{source.name} contains {wanted}. If they were deleted before it was saved, use an older backup")


def _name(key: bytes) -> str:
    """Returns a key's name as the API does, which replaces bytes that JSON cannot hold."""
    name = key.decode(errors="replace")
    if name.encode() != key:
        print_error(f"Warning: the name of the key {key!r} is not valid UTF-8, so it is exported as {name!r}")
    return name


def _read(api: Api, path: str) -> bytes:
    parts: list[bytes] = []
    try:
        with Progress("Reading", is_shown=not sys.stdout.isatty()) as progress:
            for part in api.stream(path, QUERYING, {"recurse": ""}):
                parts.append(part)
                progress.advance(len(part))
    except Refused as refused:
        if refused.code != NOT_FOUND:
            raise
        return b"[]"
    return b"".join(parts)


def _entries(response: bytes) -> list[str]:
    """Returns the JSON text of each exported key. Each record is converted while it is parsed, to limit the memory for a large store."""
    try:
        entries = json.loads(response, object_hook=lambda record: _entry(record["Key"], record["Flags"], record["Value"] or ""))
    except ValueError:
        entries = None
    if not isinstance(entries, list):
        raise Unavailable(f"Error {QUERYING}: the response is not a list of keys; check that the address is a Consul HTTP API")
    return entries


def _entry(name: str, flags: int, value: str) -> str:
    key = json.dumps(name, ensure_ascii=False).translate(ESCAPES)
    return f'\t{{\n\t\t"key": {key},\n\t\t"flags": {flags},\n\t\t"value": "{value}"\n\t}}'
