"""``rostra kv rollback``: restores the values that keys had at an earlier time or index."""

from collections.abc import Sequence
from datetime import datetime, timedelta

from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_history import key_of, parse_index_or_time, print_differences, run_dialogue
from rostra.cli.output import can_prompt, confirm, print_error, print_line, with_progress
from rostra.client import history
from rostra.client.values import Version
from rostra.errors import Conflict


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "kv rollback",
        """
        Restores a key's value and flags from an earlier time, or deletes the key if it did not exist then. Shows the changes and prompts
        for confirmation. Stops at a key that is locked or modified concurrently.
        """,
        arguments="KEY_OR_PREFIX",
    )
    add_http_flags(parser)
    parser.value("datacenter", "The datacenter to query. Defaults to the agent's datacenter.", metavar="name")
    parser.value("to", "The index or time to roll back to, such as 1234, 14:02 or 2026-12-18T14:02:07Z. Required.", metavar="index-or-time")
    parser.switch("recurse", "Restore all keys with the prefix.")
    parser.switch("yes", "Skip the confirmation prompt. Without this flag and without a terminal, nothing is changed.")
    options = parser.parse(arguments)
    to, api = parse_index_or_time("to", options.to), Api(options)
    rollback, steps, risks = run_dialogue(api, history.plan(key_of(api, options), options.recurse, to))
    print_differences(rollback.differences)
    for risk in risks:
        print_error(f"Warning: {risk}.")
    if not steps:
        if warning := history.future_warning(to):
            print_error(f"Warning: {warning}.")
        print_line(f"Nothing differs from {options.to}.")
        return
    if isinstance(to, datetime) and not to.microsecond:
        _warn_of_same_second(api, options, to)
    if rollback.undo_to is None:
        print_error("Warning: this cannot be undone, because the prefix keeps only one version.")
    keys = "1 key" if len(rollback.differences) == 1 else f"{len(rollback.differences)} keys"
    if not options.yes and not (can_prompt() and confirm(f"Roll back {keys}?")):
        raise Conflict("Nothing was changed" + ("" if can_prompt() else ": without a terminal, a rollback needs -yes"))
    if rollback.undo_to is not None:
        # printed first, because the rollback may stop halfway
        print_line(f"To undo this, run the same command with -to {rollback.undo_to}")
    for number in with_progress(range(len(steps)), "Restoring"):
        run_dialogue(api, history.apply(steps, number))
    print_line(f"Success! Rolled back {keys}")


def _warn_of_same_second(api: Api, options: Namespace, to: datetime) -> None:
    """Warns if versions were written within the second ``to``. The user may have copied the time of a version without its fraction."""
    known, _ = run_dialogue(api, history.versions(key_of(api, options), options.recurse, {"no-values": ""}))
    later = [each.index for each in map(Version.from_json, known["Versions"]) if each.time and to < each.time < to + timedelta(seconds=1)]
    if later:
        print_error(f"Warning: this also undoes the changes within the second {options.to}. To keep them, use -to {max(later)}.")
