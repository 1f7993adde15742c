"""``rostra sessions``: lists the sessions of a datacenter with the locks that each holds.

The sessions come from Consul's API, and the locks from the console's. These are two reads, so a lock may name a session that is not listed.
"""

from collections.abc import Sequence
from typing import Any, Final

from rostra.cli.console_data import Row, fetch_pages, format_time
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.listings import Listing, add_format_flag, fetch_listing, show
from rostra.common.text.durations import format_duration, parse_duration

HEADER: Final = ("Session", "Name", "Node", "TTL", "Locked since", "Key")


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "sessions",
        """
        Lists the sessions of a datacenter, with a line for each key that a session has locked. The name and the node of a session
        identify the holder. Sessions without a lock, such as those that wait for one, come last. Each contender for a semaphore locks a
        key of its own, even while it waits.

        The token needs session:read and key:read. The command fails instead of printing an empty list if sessions may be hidden from the
        token, or if there is no leader.
        """,
    )
    add_server_flags(parser)
    add_format_flag(parser)
    options = parser.parse(arguments)
    api = Api(options)
    listing = _fetch(api)
    no_lock = "(none visible)" if "key" in listing.hidden else "-"
    show(api, listing, "sessions", HEADER, lambda row: _lines(row, no_lock), as_json=options.format == "json")


def _fetch(api: Api) -> Listing:
    listed = fetch_listing(api, "/v1/session/list", "listing sessions", ("session",))
    pages = list(fetch_pages(api, "locks", {}, "listing locks", cursor_parameter="after"))
    sessions = {each["ID"]: _session(each["ID"], each["Name"], each["Node"], _ttl_ms(each["TTL"])) for each in listed.rows}
    for lock in (row for page in pages for row in page["rows"]):
        holder = sessions.setdefault(lock["session"], _session(lock["session"], lock["name"], lock["node"], lock["ttl_ms"]))
        holder["locks"].append({"key": lock["key"], "since_ms": lock["since_ms"]})
    rows = sorted(sessions.values(), key=_order)
    # Without a session there is no lock, so only the list of sessions decides whether an empty result is complete.
    hidden = {*listed.hidden, *(resource for page in pages for resource in page["hidden"] if rows)}
    return Listing(rows, sorted(hidden), known_leader=listed.known_leader and all(page["known_leader"] for page in pages))


def _session(session_id: str, name: str, node: str, ttl_ms: int) -> dict[str, Any]:
    """Returns a row without locks. ``node`` is empty if the token may not read the session."""
    return {"id": session_id, "name": name, "node": node, "ttl_ms": ttl_ms, "locks": []}


def _ttl_ms(ttl: str) -> int:
    return round(parse_duration(ttl) * 1000) if ttl else 0


def _order(row: Row) -> tuple[bool, str, str, str]:
    """Sorts the holders by their first key, and the other sessions after them by node."""
    return not row["locks"], row["locks"][0]["key"] if row["locks"] else row["node"], row["name"], row["id"]


def _lines(row: Row, no_lock: str) -> list[list[str]]:
    ttl = format_duration(row["ttl_ms"] / 1000) if row["ttl_ms"] else "-"
    holder = [row["id"], row["name"] or "-", row["node"], ttl] if row["node"] else [row["id"], "(hidden)", "(hidden)", "(hidden)"]
    lines = [[*holder, format_time(lock["since_ms"]) if lock["since_ms"] else "unknown", lock["key"]] for lock in row["locks"]]
    return lines or [[*holder, "-", no_lock]]
