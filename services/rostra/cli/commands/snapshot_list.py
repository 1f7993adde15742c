"""``rostra snapshot list``: lists the backups in a directory or a bucket. Needs no agent."""

from collections.abc import Sequence

from rostra.cli.flags import Parser
from rostra.cli.operations.snapshot_files import add_key_flag
from rostra.cli.output import print_error, print_json, print_table
from rostra.common.backup.newest import MAX_NOTES, SHORT_ID, Candidate, shown_time
from rostra.common.backup.sources import list_backups
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot list",
        """
        Lists the backups in a directory or in s3://BUCKET/PREFIX, oldest first. It does not verify them: rostra snapshot inspect does.
        The time and the cluster of a manually saved file are stored inside it, so an encrypted file needs its key.
        """,
        arguments="DESTINATION",
        arguments_max=1,
    )
    parser.value("format", "The output format.", default="pretty", choices=("pretty", "json"))
    add_key_flag(parser)
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("Missing DESTINATION argument")
    found = list_backups(options.arguments[0], options.key_file)
    if options.format == "json":
        print_json([_fields(each) for each in found])
    elif found:
        rows = [
            (shown_time(each.time_s), _cluster(each) or "unknown", str(each.size), "yes" if each.is_sealed else "no", each.source)
            for each in found
        ]
        print_table([("Time", "Cluster", "Size", "Sealed", "File"), *rows])
    else:
        print_error(f"No backups found in {options.arguments[0]}")
    if unread := [each for each in found if each.problem]:
        reasons = "\n".join(f"{each.source} cannot be read: {each.problem}" for each in reversed(unread[-MAX_NOTES:]))
        further = f"\n{len(unread) - MAX_NOTES} older files cannot be read either" if len(unread) > MAX_NOTES else ""
        print_error(f"For files from an unknown cluster, the time may be when the file was copied. {reasons}{further}")


def _fields(file: Candidate) -> dict[str, object]:
    return {"Time": shown_time(file.time_s), "Cluster": _cluster(file), "Size": file.size, "Sealed": file.is_sealed, "File": file.source}


def _cluster(file: Candidate) -> str:
    return file.cluster[:SHORT_ID]
