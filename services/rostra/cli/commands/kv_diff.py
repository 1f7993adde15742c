"""``rostra kv diff``: shows what changed in keys with a history."""

from collections.abc import Sequence

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.kv.key_history import key_of, parse_index_or_time, print_differences, run_dialogue
from rostra.client import history


def run(arguments: Sequence[str]) -> None:
    parser = Parser("kv diff", "Shows the last change of a key, or the differences between two points in time.", arguments="KEY_OR_PREFIX")
    add_server_flags(parser)
    parser.value("from", "The earlier index or time, such as 1234, 14:02 or 2026-12-18T14:02:07Z.", default=None, metavar="index-or-time")
    parser.value(
        "to", "The later index or time; defaults to now. Without -from, selects the change to show.", default=None, metavar="index-or-time"
    )
    parser.switch("recurse", "Compare all keys with the prefix.")
    options = parser.parse(arguments)
    since, until = (None if (text := getattr(options, flag)) is None else parse_index_or_time(flag, text) for flag in ("from", "to"))
    api = Api(options)
    print_differences(run_dialogue(api, history.diff(key_of(api, options), options.recurse, since, until)))
