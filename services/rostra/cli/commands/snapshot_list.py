"""``rostra snapshot list``: the backups in a folder or a bucket. Asks no agent."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime

from rostra.cli.flags import Parser
from rostra.cli.output import complain, print_json, print_table
from rostra.common.backup.sources import list_backups
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot list",
        """
        Lists the backups in a folder or in s3://BUCKET/PREFIX, the oldest first. These are the files
        whose names end in .snap or .snap.age. It does not check them: rostra snapshot inspect does.
        """,
        arguments="PLACE",
        arguments_max=1,
    )
    parser.value("format", "How to show them.", default="pretty", choices=("pretty", "json"))
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("Missing PLACE argument")
    found = list_backups(options.arguments[0])
    if options.format == "json":
        print_json([{"Time": _time(each.time_s), "Size": each.size, "Sealed": each.is_sealed, "File": each.source} for each in found])
    elif found:
        rows = [(_time(each.time_s), str(each.size), "yes" if each.is_sealed else "no", each.source) for each in found]
        print_table([("Time", "Size", "Sealed", "File"), *rows])
    else:
        complain(f"{options.arguments[0]} has no backups")


def _time(time_s: int) -> str:
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
