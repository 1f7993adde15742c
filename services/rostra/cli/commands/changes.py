"""``rostra changes``: shows what happened to nodes, services, checks and keys.

The web console's API returns the changes in pages, the newest first, with one *row* for each change or group of similar changes. A page
also has the server's time (``now_ms``), and the time back to which the server remembers changes (``reaches_ms``). Its *caveats* are
warnings that it may be incomplete or outdated.
"""

import json
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NoReturn

from rostra.cli.console_data import Row, caveats, fetch_pages, first_line, format_time, hint_if_no_token, parse_since_ms
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.listings import NODE_CHECK, SERVICE_CHECK
from rostra.cli.output import print_error, print_json, print_line, print_text
from rostra.errors import BadRequest, RostraError

DEFAULT_WINDOW_MS: Final = 3_600_000
POLL_INTERVAL_S: Final = 1.0
RETRY_S: Final = 5.0
OVERLAP_MS: Final = 5000
"""Each poll starts this long before the time of the previous one, because the clocks of two leaders can differ slightly."""
KINDS: Final = ("node", "service", "check", "key")
AUTHORS: Final = {"anonymous": "by anonymous", "agent": "by the agent", "leader": "by the leader", "expiry": "by session expiry"}


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "changes",
        """
        Lists changes to nodes, services, checks and keys, oldest first. With TEXT, lists only objects whose name contains it.
        The servers retain only recent changes, and never the values of keys. Each line shows who made the change, if the token has
        acl:read.

            rostra changes -last 10m

            rostra changes -since 14:00 -kind check -follow web
        """,
        arguments="[TEXT]",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.duration("last", "How far to go back: 10m, 2h. Defaults to one hour unless -since is set.")
    parser.value("since", "Start time: 14:02, 2026-12-18, 2026-12-18T14:02:07 or 2026-12-18T14:02:07Z.", metavar="time")
    parser.value("service", "Show only changes to this service and its instances.", metavar="name")
    parser.value("node", "Show only changes to this node, its services and its checks.", metavar="name")
    parser.value("kind", "Show only changes of this kind.", metavar="kind", choices=KINDS)
    parser.switch("follow", "Stream new changes until Ctrl-C.")
    parser.value(
        "format",
        "json: print the API objects, for scripts; with -follow, one per line.",
        default="pretty",
        metavar="format",
        choices=("pretty", "json"),
    )
    options = parser.parse(arguments)
    if options.last < 0 or (options.last and options.since):
        raise BadRequest("rostra changes: -last must be a positive duration, and cannot be used with -since", field="last")
    with suppress(KeyboardInterrupt):  # Ctrl-C is the normal way to stop -follow
        _show(Api(options), options)


def _show(api: Api, options: Namespace) -> None:
    """Prints the changes that the flags select, and with ``-follow`` all further ones."""
    filters = {name: getattr(options, name) for name in ("service", "node", "kind") if getattr(options, name)}
    if options.arguments:
        filters["q"] = options.arguments[0]
    last_ms = round(options.last * 1000) or DEFAULT_WINDOW_MS
    since_ms = parse_since_ms(options.since) if options.since else 0
    pages = _fetch_changes(api, {**filters, **({"since": str(since_ms)} if since_ms else {"last": f"{last_ms}ms"})})
    newest = pages[0]
    warnings = caveats(newest)
    from_ms = since_ms or newest["now_ms"] - last_ms
    if newest["reaches_ms"] > from_ms:
        warnings.append(f"The server remembers only the changes since {format_time(newest['reaches_ms'])}.")
    for text in warnings:
        print_error(text)
    hint_if_no_token(api, newest)
    rows = _in_order(pages)
    if rows and newest.get("hides_authors"):
        print_error("The authors of the changes are hidden: the token lacks acl:read.")
    if (restore := newest.get("restore")) and restore["index"] and restore["time_ms"] >= from_ms:
        _print_restore(restore, options.format)
    elif not rows and not options.follow and options.format == "pretty":
        print_error("No change is visible in this time." if warnings else "Nothing changed in this time.")
    if options.format == "json" and not options.follow:
        print_json(rows)
        return
    _print(rows, options.format)
    if options.follow:
        _follow(api, filters, newest, options.format)


def _follow(api: Api, filters: Mapping[str, str], newest: Mapping[str, Any], format: str) -> NoReturn:  # noqa: A002 (the flag)
    """Polls for the changes after the response ``newest``, and prints them. Failed requests are retried."""
    index, seen_ms, warnings = newest["index"], newest["now_ms"], caveats(newest)
    while True:
        time.sleep(POLL_INTERVAL_S)
        try:
            pages = _fetch_changes(api, {**filters, "since": str(seen_ms - OVERLAP_MS)})
        except RostraError as error:
            print_error(f"{error}; retrying in {RETRY_S:g} s")
            time.sleep(RETRY_S)
            continue
        before, warnings = warnings, caveats(pages[0])
        for text in warnings:
            if text not in before:
                print_error(text)
        if (restore := pages[0].get("restore")) and restore["index"] > index:
            _print_restore(restore, format)
        _print([row for row in _in_order(pages) if row["index"] > index], format)
        index, seen_ms = max(index, pages[0]["index"]), pages[0]["now_ms"]


def _fetch_changes(api: Api, query: Mapping[str, str]) -> list[Mapping[str, Any]]:
    return list(fetch_pages(api, "changes", query, "listing the changes", cursor_parameter="before"))


def _in_order(pages: Sequence[Mapping[str, Any]]) -> list[Row]:
    """Returns the changes of all pages, the newest last. Changes of one log entry keep their order, so a node precedes its services and
    checks."""
    return sorted((row for part in pages for row in part["rows"]), key=lambda row: int(row["index"]))


def _print(rows: Sequence[Row], format: str) -> None:  # noqa: A002 (the flag)
    for row in rows:
        if format == "json":
            print_json(row, in_one_line=True)
        else:
            print_text(f"{format_change(row)}\n")
    sys.stdout.flush()


def _print_restore(restore: Row, format: str) -> None:  # noqa: A002 (the flag)
    """Prints that the catalog was restored. No filter hides this, because a restore can change anything. With JSON, it goes to standard
    error."""
    text = f"{format_time(restore['time_ms'])}  catalog: restored from a backup{_author(restore)}"
    (print_error if format == "json" else print_line)(text)


def format_change(row: Row) -> str:
    """Formats a change as one line."""
    detail = f": {text}" if (text := first_line(row["detail"])) and row["kind"] != "key" else ""
    instances = f" ({row['instances']} instances)" if row["instances"] > 1 and row["kind"] != "service" else ""
    return f"{format_time(row['time_ms'])}  {_maintenance(row) or f'{_subject(row)}: {_transition(row)}'}{instances}{detail}{_author(row)}"


def _author(row: Row) -> str:
    """Formats the author of a change. Returns an empty string if the token may not see it."""
    by = row.get("by")
    if not by or not by["kind"]:
        return ""
    note = "deleted" if by["removed"] else json.dumps(first_line(by["description"]), ensure_ascii=False) if by["description"] else ""
    token = f"token {by['accessor']} {note}".rstrip()
    if name := first_line(by["name"]):
        token = f"{json.dumps(name, ensure_ascii=False)}, {token}"
    if by["kind"] == "token":
        return f"  [by {token}]"
    return f"  [{AUTHORS.get(by['kind'], 'author unknown')}{f', with {token}' if by['accessor'] else ''}]"


def _maintenance(row: Row) -> str:
    """Describes the start or end of maintenance, which the catalog stores as a check. Returns an empty string for any other change."""
    event = "maintenance ends" if row["removed"] else "maintenance begins"
    match row["kind"], row["id"].partition(":"):
        case "check", (node, "", "") if node == NODE_CHECK:
            return f"node {row['node']}: {event}"
        case "check", (service, ":", name) if f"{service}:" == SERVICE_CHECK:
            return f"instance {name} of {row['service']} on {row['node']}: {event}"
        case _:
            return ""


def _subject(row: Row) -> str:
    """Describes what changed. A row that groups similar changes has only the fields that they share."""
    name, count = row["id"], row["count"]
    if row["kind"] == "key" and row["detail"] == "prefix":
        return f'{count} keys that begin with "{name}"'
    if row["kind"] == "node" and count == 1:
        return f"node {row['node']}"
    kind = "instance" if row["kind"] == "service" else row["kind"]
    what = f"{count} {kind}s" if count > 1 else f'check "{name}"' if kind == "check" else f"{kind} {name}"
    service = f" of {row['service']}" if row["service"] not in ("", name) else ""
    return what + service + (f" on {row['node']}" if row["node"] else "")


def _transition(row: Row) -> str:
    if row["removed"]:
        return "removed"
    if row["kind"] == "key":
        return row["detail"] or "written"
    return f"{row['before']} → {row['after']}" if row["before"] else f"registered, {row['after']}"
