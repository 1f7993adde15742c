"""Shared code of the commands for key history: parses points in time, sends the requests, and prints differences.

The requests themselves are defined in ``rostra.client.history``, as generators ("dialogues") that yield requests and receive responses.
"""

import json
import sys
from base64 import b64encode
from collections.abc import Iterable, Iterator
from datetime import UTC
from typing import cast

from rostra.cli.console_data import parse_time
from rostra.cli.flags import Namespace
from rostra.cli.http_api import FILTERED_HEADER, Api
from rostra.cli.kv.key_store import KeyStore, key_argument
from rostra.cli.kv.line_diff import LineDiff
from rostra.cli.output import print_bytes, print_error, print_line, visible
from rostra.client import history
from rostra.client.arguments import Moment
from rostra.client.errors import ClientError
from rostra.client.values import Difference, Entry
from rostra.errors import BadRequest, NotFound, RostraError


def run_dialogue[Result](api: Api, dialogue: history.Dialogue[Result]) -> Result:
    """Sends the requests of the dialogue, and returns its result."""
    response, hides = None, False
    while True:
        try:
            method, path, query, body = dialogue.send(response)
        except StopIteration as end:
            if hides:
                print_error("Keys that the token may not read are left out.")
            return cast(Result, end.value)
        except (ClientError, json.JSONDecodeError) as error:
            raise RostraError(f"Error! {error}") from None
        response = api.request(method, path, "Error! The request failed", query, body or None, accepted=history.ACCEPTED)
        hides = hides or response.headers.get(FILTERED_HEADER) == "true"


def key_of(api: Api, options: Namespace) -> str:
    """Returns the key from the command line, or with ``-recurse`` the prefix."""
    key = KeyStore(api).name_of(key_argument(options.arguments), is_prefix=options.recurse)
    if not key and not options.recurse:
        raise BadRequest("Error! Missing KEY argument")
    return key


def parse_index_or_time(flag: str, text: str) -> Moment:
    """Parses a flag's value as a log index or a time. Rejects a local time that daylight saving time makes ambiguous."""
    try:
        if text.isdecimal():
            return int(text)
        time = parse_time(text)
        first, second = (time.replace(fold=fold).astimezone(UTC) for fold in (0, 1))
    except ValueError, OverflowError:
        raise BadRequest(
            f'Error! -{flag} "{text}" is no index and no time: expected a Raft index, or a time such as 14:02 or 2026-12-18T14:02:07',
            field=flag,
        ) from None
    if first != second:
        raise BadRequest(
            f'Error! -{flag} "{text}" is skipped or repeated by a daylight saving time change: add its offset, such as +01:00', field=flag
        )
    return first


def print_past(options: Namespace) -> None:
    """Prints the values that keys had at an earlier index or time, for ``rostra kv get -at``."""
    if options.keys or options.detailed:
        raise BadRequest("Error! -at cannot be used with -keys or -detailed; kv history shows indexes and flags", field="at")
    api = Api(options)
    key = key_of(api, options)
    found, _ = run_dialogue(api, history.entries(key, options.recurse, parse_index_or_time("at", options.at)))
    if not found and not options.recurse:
        raise NotFound(f"Error! No key existed at {options.at}: {key}")
    for entry in found:
        name = f"{visible(entry.key)}:" if options.recurse else ""
        print_bytes(name.encode() + (b64encode(entry.value) if options.base64 else entry.value) + b"\n")


def print_differences(differences: Iterable[Difference]) -> None:
    """Prints one line for each key, followed by a diff of its value."""
    diff = LineDiff()
    for each in differences:
        print_line(f"{visible(each.key)}: {_described(each.before)} → {_described(each.after)}")
        for line in _changed_lines(each, diff):
            print_line(line)
    sys.stdout.flush()  # a prompt may follow on standard error


def _described(entry: Entry | None) -> str:
    if entry is None:
        return "no key"
    return ("1 byte" if len(entry.value) == 1 else f"{len(entry.value)} bytes") + (f" with flags {entry.flags}" if entry.flags else "")


def _changed_lines(difference: Difference, diff: LineDiff) -> Iterator[str]:
    values = [entry.value if entry else b"" for entry in (difference.before, difference.after)]
    if any(b"\0" in value or value.decode(errors="replace").encode() != value for value in values):
        return iter(["  (binary)"])
    old, new = (value.decode().split("\n") if value else [] for value in values)
    return diff.unified(old, new) or iter(["  (too many lines differ to show them)"])
