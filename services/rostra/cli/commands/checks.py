"""``rostra checks``: lists the failing health checks of a datacenter."""

from collections.abc import Sequence
from typing import Final

from rostra.cli.console_data import Row, first_line
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.listings import add_format_flag, fetch_failing_checks, is_maintenance, location_of, show
from rostra.cli.output import print_error

HEADER: Final = ("State", "Node", "Service", "Instance", "Check", "Output")


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "checks",
        """
        Lists the health checks of a datacenter that are critical or have a warning, critical ones first, each with the first line of its
        output. JSON has the whole output. Maintenance mode is not a failure: rostra maint -all lists it.

        The command fails instead of printing an empty list if checks may be hidden from the token, or if there is no leader.
        """,
    )
    add_server_flags(parser)
    add_format_flag(parser)
    options = parser.parse(arguments)
    api = Api(options)
    found = fetch_failing_checks(api, "listing checks")
    rows = [_row(check) for check in found.rows if not is_maintenance(check["CheckID"])]
    rows.sort(key=lambda row: row["state"] == "warning")
    show(api, found._replace(rows=rows), "failing checks", HEADER, _lines, as_json=options.format == "json")
    if in_maintenance := len(found.rows) - len(rows):
        print_error(f"Nodes and instances in maintenance: {in_maintenance:,}. To list them: rostra maint -all")


def _row(check: Row) -> Row:
    return {"state": check["Status"], **location_of(check), "id": check["CheckID"], "name": check["Name"], "output": check["Output"]}


def _lines(row: Row) -> list[list[str]]:
    return [[row["state"], row["node"], row["service"] or "-", row["instance"] or "-", row["id"], first_line(row["output"]) or "-"]]
