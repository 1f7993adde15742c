"""``rostra move check``: shows what a migration from Consul would lose, and which settings it needs. Needs no running agent."""

import os
from collections.abc import Iterator, Sequence

import msgspec

from rostra.cli import exits
from rostra.cli.commands.validate import as_flags, split_at_dashes
from rostra.cli.flags import Parser
from rostra.cli.migration.forecast import Forecast
from rostra.cli.migration.sources import Source
from rostra.cli.operations.snapshot_files import add_key_flag
from rostra.cli.output import print_json, print_text
from rostra.config import review
from rostra.errors import BadRequest

FIRST_START_NOTES = dict.fromkeys(("raft_first_index", "bootstrap_expect"), "  # on one server, for its first start only")


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "move check",
        """
        Reads the configuration of a Consul agent, its data directory, and a snapshot of its cluster. Shows what rostra would reject, lose
        or ignore, what to set, and the migration's expected downtime. Arguments after -- are treated as agent flags. It changes nothing.

        The exit code is 2 if something is rejected or would be lost, or if there are other
        datacenters, and 1 if the snapshot cannot be read.
        """,
        arguments="[FILE_OR_DIR...] [-- AGENT_FLAG...]",
    )
    parser.value("snapshot", "A snapshot file from consul snapshot save.", metavar="path")
    add_key_flag(parser)
    parser.value("config-format", "Read every file as json or hcl, regardless of its name.", metavar="format", choices=("hcl", "json"))
    parser.value("format", "Output format; json is a single object.", default="pretty", metavar="format", choices=("pretty", "json"))
    own, agent_flags = split_at_dashes(arguments)
    options = parser.parse(own)
    has_configuration = bool(options.arguments or agent_flags)
    if not has_configuration and not options.snapshot:
        raise BadRequest("Must specify -snapshot, or a config file or directory; see rostra move check -h")
    forecast = Forecast()
    reviewed = review([*as_flags(options.config_format, options.arguments), *agent_flags], os.environ) if has_configuration else None
    if reviewed is not None:
        forecast.add_configuration(reviewed)
    else:
        forecast.not_checked.append("the configuration and the data directory: no file or directory was specified")
    if options.snapshot:
        forecast.add_snapshot(Source(options.snapshot, key_file=options.key_file), reviewed.values if reviewed is not None else {})
    else:
        forecast.not_checked.append("keys, sessions, queries and access control: -snapshot was not specified")
    is_clear = not (forecast.refused or forecast.lost or forecast.other_datacenters)
    if options.format == "json":
        print_json({"IsClear": is_clear, **msgspec.to_builtins(forecast), "OtherDatacenters": sorted(forecast.other_datacenters)})
    else:
        print_text("".join(f"{line}\n" for line in _lines(forecast, is_clear=is_clear)))
    return exits.OK if is_clear else exits.DIFFERENT


def _lines(forecast: Forecast, *, is_clear: bool) -> Iterator[str]:
    sections = {
        "Rejected, so rostra would not start": forecast.refused,
        "Lost or changed": forecast.lost,
        "Other datacenters, which must be migrated at the same time": sorted(forecast.other_datacenters),
        "No effect in rostra": forecast.no_effect,
        "Stricter than Consul": forecast.stricter,
        "Warnings": forecast.warnings,
        "Not checked": forecast.not_checked,
        "To set": [f"{key} = {value}{FIRST_START_NOTES.get(key, '')}" for key, value in forecast.settings.items()],
    }
    for title, lines in sections.items():
        if lines:
            yield from (f"{title}:", *(f"  {line}" for line in lines), "")
    if forecast.pause_seconds is not None:
        yield f"Expected downtime: about {forecast.pause_seconds} s. Longest lock delay: {forecast.lock_delay_seconds} s."
    if is_clear:
        yield "Nothing that was checked would be lost." if forecast.not_checked else "Nothing would be lost."
    else:
        yield "The migration requires changes or decisions first."
