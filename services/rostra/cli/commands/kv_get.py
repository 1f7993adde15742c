"""``rostra kv get``: shows one key, or all keys that start with a prefix."""

import os
from binascii import b2a_base64
from collections.abc import Sequence

from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_store import KeyStore, KeyValue, key_argument
from rostra.cli.output import print_bytes, print_line, visible
from rostra.errors import BadRequest, NotFound
lazy from rostra.cli.kv.key_history import print_past

COLUMN = 17
"""The column at which the values of ``-detailed`` start."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv get",
        """
        Shows the value of a key, or with -recurse or -keys all keys with the given prefix; without a prefix, all keys.
        """,
        arguments="[KEY_OR_PREFIX]",
    )
    add_server_flags(parser)
    parser.value("at", "Show the data at this index or time; see kv history.", default=None, metavar="index-or-time")
    parser.switch("base64", "Show values in base64.")
    parser.switch("detailed", "Show the indexes, the flags and the session too.")
    parser.switch("keys", "List the key names with the prefix, truncated after the next separator.")
    parser.switch("recurse", "Show all keys with the prefix, with their values.")
    parser.value("separator", "The separator for -keys. If empty, full names are shown.", default="/", metavar="text")
    options = parser.parse(arguments)
    if options.at is not None:
        print_past(options)
        return
    argument, store = key_argument(options.arguments), KeyStore(Api(options, prints_lists=True))
    key = store.name_of(argument, is_prefix=options.keys or options.recurse)
    if options.keys:
        for name in store.names(key, options.separator):
            print_line(visible(name))
        return
    if options.recurse:
        shown = [_format_record(record, options) for record in store.read(key, query={"recurse": ""})[1]]
        print_bytes((b"\n" if options.detailed else b"").join(shown))
        return
    if not key:
        raise BadRequest("Error! Missing KEY argument")
    record = store.get(key)
    if record is None:
        raise NotFound(f"Error! No key exists at: {key}")
    print_bytes(_format_record(record, options) if options.detailed else _value(record, options) + b"\n")


def _format_record(record: KeyValue, options: Namespace) -> bytes:
    value = _value(record, options)
    key = os.fsencode(visible(record.key))
    if not options.detailed:
        return key + b":" + value + b"\n"
    rows = {
        "CreateIndex": b"%d" % record.create_index,
        "Flags": b"%d" % record.flags,
        "Key": key,
        "LockIndex": b"%d" % record.lock_index,
        "ModifyIndex": b"%d" % record.modify_index,
        "Session": record.session.encode() or b"-",
        "Value": value,
    }
    return b"".join(name.ljust(COLUMN if text else 0).encode() + text + b"\n" for name, text in rows.items())


def _value(record: KeyValue, options: Namespace) -> bytes:
    return b2a_base64(record.value, newline=False) if options.base64 else record.value
