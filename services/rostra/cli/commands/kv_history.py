"""``rostra kv history``: lists the earlier versions of keys, and manages the prefixes for which they are kept. A *dialogue* is a generator
from ``rostra.client.history`` that yields requests and receives their responses; ``run_dialogue`` sends them."""

import json
import os
from collections.abc import Sequence

from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_history import key_of, run_dialogue
from rostra.cli.kv.key_store import KeyStore
from rostra.cli.output import can_prompt, confirm, print_error, print_json, print_line, print_table
from rostra.client import history
from rostra.client.settings import quote
from rostra.client.values import Version
from rostra.errors import BadRequest, Conflict

PREFIXES_PATH = "/v1/operator/kv-history"


def run(arguments: Sequence[str]) -> None:
    text = """
        Lists the versions of a key, newest first. Only keys with an enabled prefix have versions: see kv history enable, disable, list
        and purge. For a key with one of these four names, put -- before it.
        """
    parser = _parser("kv history", text, "KEY_OR_PREFIX")
    parser.switch("recurse", "List the versions of all keys with the prefix, including deleted ones.")
    parser.value(
        "format", "json: print the API response, including the values.", default="pretty", metavar="format", choices=("pretty", "json")
    )
    options = parser.parse(arguments)
    api = Api(options)
    found, _ = run_dialogue(
        api, history.versions(key_of(api, options), options.recurse, {} if options.format == "json" else {"no-values": ""})
    )
    if options.format == "json":
        print_json(found)
        return
    rows = [_row(Version.from_json(each), each["Size"]) for each in found["Versions"]]
    print_table([("Index", "Time", "Author", "Size", "Flags", "Key"), *rows], {"deleted": "red"})
    print_error(f"The history is complete from index {found['CompleteFrom']}.")


def _row(version: Version, size: int) -> Sequence[str]:
    index = f"{version.index}{' (backup)' if version.is_restored else ''}"
    time = version.time.astimezone().isoformat(timespec="microseconds") if version.time else "unknown"
    return index, time, version.author, "deleted" if version.value is None else str(size), str(version.flags), version.key


def run_enable(arguments: Sequence[str]) -> None:
    text = 'Enables key history for all keys with the prefix; "" means all keys. Anyone who can read a key can also read its old values.'
    parser = _parser("kv history enable", text, "PREFIX")
    parser.unsigned("keep", "How many versions of each key to keep, from 1 to 1000.", default=20)
    options = parser.parse(arguments)
    _change(options, "PUT", PREFIXES_PATH, "Enabled the history of prefix", {"keep": str(options.keep)})


def run_disable(arguments: Sequence[str]) -> None:
    parser = _parser(
        "kv history disable",
        "Disables key history for a prefix, and deletes its versions. On a terminal it prompts for confirmation.",
        "PREFIX",
    )
    options = parser.parse(arguments)
    if options.arguments and can_prompt() and not confirm("This deletes all old versions of the keys with this prefix. Continue?"):
        raise Conflict("Nothing was changed")
    _change(options, "DELETE", PREFIXES_PATH, "Disabled the history of prefix", {})


def run_purge(arguments: Sequence[str]) -> None:
    parser = _parser("kv history purge", "Deletes all versions of a key except the latest. Backups are not affected.", "KEY")
    _change(parser.parse(arguments), "DELETE", "/v1/kv-history", "Purged the history of key", {})


def run_list(arguments: Sequence[str]) -> None:
    api = Api(
        _parser("kv history list", "Lists the prefixes that have key history enabled, and the size of all versions.", "").parse(arguments)
    )
    found = json.loads(run_dialogue(api, history.request("GET", PREFIXES_PATH, {})).body)
    rows = [(each["Prefix"] or '""', str(each["Keep"]), str(each["CompleteFrom"])) for each in found["Prefixes"]]
    print_table([("Prefix", "Keep", "Complete from"), *rows])
    print_error(f"Key history uses {found['Bytes'] / 2**20:.1f} of {found['MaxBytes'] / 2**20:g} MiB.")


def _parser(command: str, text: str, arguments: str) -> Parser:
    parser = Parser(command, text, arguments=arguments, arguments_max=1)
    add_server_flags(parser)
    return parser


def _change(options: Namespace, method: str, path: str, done: str, query: dict[str, str]) -> None:
    if not options.arguments:
        raise BadRequest("Error! Missing argument. If this word is the name of a key, put -- before it")
    api = Api(options)
    name = KeyStore(api).name_of(options.arguments[0], is_prefix=path == PREFIXES_PATH)
    run_dialogue(api, history.request(method, f"{path}/{quote(os.fsencode(name))}", query))
    print_line(f"Success! {done}: {name}")
