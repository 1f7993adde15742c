"""``rostra move diff``: shows the differences between two clusters, each given as an address or as a snapshot file."""

import filecmp
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress

import msgspec

from rostra.cli import exits
from rostra.cli.flags import Parser
from rostra.cli.migration.differences import Difference, DifferenceKind, Differences
from rostra.cli.migration.permissions import PermissionComparison
from rostra.cli.migration.sources import Source, add_source_flags, source_of
from rostra.cli.operations.snapshot_files import add_key_flag
from rostra.cli.output import print_json, print_text
from rostra.errors import BadRequest, RostraError

SIDES = ("first", "second")
MAX_LISTED = 10_000


class Report(msgspec.Struct, rename="pascal"):
    """The result of a comparison.

    ``records`` has the number of compared records of each side. ``counts`` has the number of differences of each kind, and ``differences``
    the first ``MAX_LISTED`` of them. A difference that expiry explains does not affect ``is_equal``.
    """

    is_equal: bool = True
    records: dict[str, int] = {}
    rights_asked: bool = False
    """Whether the permissions of tokens were compared too, which needs two running clusters. The name appears in the JSON output."""
    counts: dict[str, int] = {}
    differences: list[Difference] = []

    def add(self, difference: Difference) -> None:
        self.is_equal &= difference.how is DifferenceKind.EXPIRED
        self.counts[difference.how.value] = self.counts.get(difference.how.value, 0) + 1
        if len(self.differences) < MAX_LISTED:
            self.differences.append(difference)


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "move diff",
        """
        Compares the nodes, services, checks, keys, sessions, queries and access control of two
        clusters. Each is Consul or rostra, given as a snapshot file or as the address of an agent
        (http://host:port, https://host:port, unix://path), which needs a management token. If both
        are addresses, it also compares the tokens' permissions. It prints no values and no secrets.

        The exit code is 0 if they are equal, 2 if a record differs or cannot be compared, and 1 if
        either cannot be read.
        """,
        arguments="FIRST SECOND",
        arguments_max=2,
    )
    parser.switch(
        "allow-expired",
        "Ignore what has expired in SECOND: sessions with a TTL and their locks, TTL checks and their sessions, and tokens.",
    )
    add_key_flag(parser)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.value("format", "Output format; json is a single object.", default="pretty", metavar="format", choices=("pretty", "json"))
    for side in SIDES:
        add_source_flags(parser, side)
    options = parser.parse(arguments)
    if len(options.arguments) != len(SIDES):
        raise BadRequest("Expected FIRST and SECOND, each a snapshot file or an address")
    sources = [source_of(word, side, options) for word, side in zip(options.arguments, SIDES, strict=True)]
    try:
        with closing(sqlite3.connect("")) as database:  # a temporary file without a name, which only this user can read
            report = _compare(database, sources, allows_expired=options.allow_expired)
    except sqlite3.Error as error:
        raise RostraError(f"Error using a temporary file: {error}; set TMPDIR to choose its directory") from None
    if options.format == "json":
        print_json(msgspec.to_builtins(report))
    else:
        print_text("".join(f"{line}\n" for line in _lines(report)))
    return exits.OK if report.is_equal else exits.DIFFERENT


def _compare(database: sqlite3.Connection, sources: Sequence[Source], *, allows_expired: bool) -> Report:
    report = Report(rights_asked=all(source.is_running for source in sources))
    differences, permissions = Differences(database), PermissionComparison(database, time.time_ns())
    for side, source in zip(SIDES, sources, strict=True):
        records = permissions.collecting(side, source.records()) if report.rights_asked else source.records()
        report.records[side.title()] = differences.add(side, records)
    for difference in differences.find(expired_at_ns=time.time_ns() if allows_expired else None):
        report.add(difference)
    for side, source in zip(SIDES, sources, strict=True):
        for difference in _unreadable_records(side, source):
            report.add(difference)
    for difference in permissions.find(*sources) if report.rights_asked else ():
        report.add(difference)
    report.is_equal = report.is_equal or _are_copies(*sources)
    return report


def _are_copies(first: Source, second: Source) -> bool:
    """Whether both sources are files with identical bytes. They are then equal, even in the parts that rostra cannot read."""
    with suppress(OSError):
        return not (first.is_running or second.is_running) and filecmp.cmp(first.name, second.name, shallow=False)
    return False


def _unreadable_records(side: str, source: Source) -> Iterator[Difference]:
    """Yields a difference for each record that rostra can read only in part, because the unread parts may differ.

    The reader's *findings* name these records, and ``unlisted`` counts further ones. Records for Consul's own use (``is_internal``) are
    ignored.
    """
    for finding in source.reader.findings:
        if not finding.is_internal:
            yield Difference(finding.kind, finding.name, DifferenceKind.UNKNOWN, f"in the {side}: {finding.problem}")
    if source.reader.unlisted:
        yield Difference("further records", "", DifferenceKind.UNKNOWN, f"{source.reader.unlisted} in the {side}")


def _lines(report: Report) -> Iterator[str]:
    yield from map(str, report.differences)
    if unlisted := sum(report.counts.values()) - len(report.differences):
        yield f"… and {unlisted} more"
    counts = "".join(f", {count} {how}" for how, count in report.counts.items())
    yield f"{'Equal' if report.is_equal else 'NOT equal'}: {report.records['First']} and {report.records['Second']} records{counts}"
