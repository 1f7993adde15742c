"""What ``rostra sessions``, ``rostra checks`` and ``rostra maint -all`` share: lists of a whole datacenter, as a table or as JSON.

An empty list is a statement that there is nothing. So it is an error if entries may be hidden from the token, or if the data may be old.
"""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from rostra.cli.console_data import Row, caveats, hint_if_no_token
from rostra.cli.flags import Parser
from rostra.cli.http_api import FILTERED_HEADER, Api
from rostra.cli.output import print_error, print_json, print_table, printable
from rostra.errors import Unavailable

NODE_CHECK: Final = "_node_maintenance"
SERVICE_CHECK: Final = "_service_maintenance:"
MAX_COLUMN_WIDTH: Final = 100
"""Longer cells are shortened, except in the last column, because one of them would widen every line."""
COLOURS: Final = {"critical": "red", "warning": "yellow"}


class Listing(NamedTuple):
    """A list with its limitations, under the names of the console's API. It is printed as JSON in this form."""

    rows: Sequence[Row]
    hidden: Sequence[str]
    """The resources that the token may not read completely."""
    known_leader: bool


def add_format_flag(parser: Parser) -> None:
    parser.value("format", "Output format; json is a single object.", default="pretty", metavar="format", choices=("pretty", "json"))


def fetch_listing(api: Api, path: str, doing: str, resources: Sequence[str], expression: str = "") -> Listing:
    """Reads a list of Consul's API, which the permissions on ``resources`` restrict. ``expression`` is a filter."""
    response = api.request("GET", path, doing, {"filter": expression} if expression else {}, hints=False)
    return Listing(
        api.decoded(response, doing, list),
        hidden=resources if response.headers.get(FILTERED_HEADER) == "true" else (),
        known_leader=response.headers.get("x-consul-knownleader") != "false",
    )


def fetch_failing_checks(api: Api, doing: str) -> Listing:
    """Reads the checks that are not passing, including those of maintenance mode, by node and instance.

    It is one request, because a check could move between the responses for warning and for critical.
    """
    found = fetch_listing(api, "/v1/health/state/any", doing, ("node", "service"), 'Status != "passing"')
    return found._replace(rows=sorted(found.rows, key=lambda check: (check["Node"], check["ServiceID"], check["CheckID"])))


def is_maintenance(check_id: str) -> bool:
    return check_id == NODE_CHECK or check_id.startswith(SERVICE_CHECK)


def location_of(check: Row) -> Row:
    """Returns what a check belongs to. ``service`` and ``instance`` are empty for a check of the node."""
    return {"node": check["Node"], "service": check["ServiceName"], "instance": check["ServiceID"]}


def show(
    api: Api, listing: Listing, what: str, header: Sequence[str], lines: Callable[[Row], Sequence[Sequence[str]]], *, as_json: bool
) -> None:
    """Prints a list, and its limitations on standard error. ``what`` names the rows, and ``lines`` returns the table lines of one."""
    fields = listing._asdict()
    for text in (limitations := caveats(fields)):
        print_error(text)
    hint_if_no_token(api, fields)
    if limitations and not listing.rows:
        raise Unavailable(f"Cannot determine whether there are {what}: none are visible")
    if as_json:
        print_json(fields)
    elif listing.rows:
        print_table([header, *(safe_cells(cells) for row in listing.rows for cells in lines(row))], COLOURS)
    else:
        print_error(f"There are no {what}.")


def safe_cells(cells: Sequence[str]) -> list[str]:
    """Returns the cells of one line without control characters, also for a pipe, so that users' text cannot add lines to a table."""
    *padded, last = map(printable, cells)
    return [*(cell if len(cell) <= MAX_COLUMN_WIDTH else f"{cell[: MAX_COLUMN_WIDTH - 1]}…" for cell in padded), last]
