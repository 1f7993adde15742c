"""``rostra kv export``: prints keys as JSON, for ``rostra kv import``."""

import json
import sys
from collections.abc import Sequence
from typing import Any, Final

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import NOT_FOUND, Api, Refused
from rostra.cli.kv.key_store import QUERYING, KeyStore, key_argument, path_of_key
from rostra.cli.output import Progress, print_bytes
from rostra.errors import Unavailable

ESCAPES: Final = {ord(character): f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"}
"""The characters that Go's JSON encoder escapes for HTML safety. Escaping them too makes the output identical to Consul's."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv export",
        """
        Prints all keys with the given prefix as JSON, each with its value in base64 and its flags; without a prefix, all keys. Locks are
        left out.

            rostra kv export config/ > config.json
        """,
        arguments="[KEY_OR_PREFIX]",
    )
    add_server_flags(parser)
    options = parser.parse(arguments)
    argument, api = key_argument(options.arguments), Api(options, prints_lists=True)
    entries = _entries(_read(api, path_of_key(KeyStore(api).name_of(argument, is_prefix=True))))
    print_bytes(("[\n" + ",\n".join(entries) + "\n]\n" if entries else "[]\n").encode())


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
        entries = json.loads(response, object_hook=_entry)
    except ValueError:
        entries = None
    if not isinstance(entries, list):
        raise Unavailable(f"Error {QUERYING}: the response is not a list of keys; check that the address is a Consul HTTP API")
    return entries


def _entry(record: dict[str, Any]) -> str:
    key = json.dumps(record["Key"], ensure_ascii=False).translate(ESCAPES)
    return f'\t{{\n\t\t"key": {key},\n\t\t"flags": {record["Flags"]},\n\t\t"value": "{record["Value"] or ""}"\n\t}}'
