"""``rostra info``: prints an agent's counters, in sections."""

from collections.abc import Sequence

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_json, print_line
from rostra.errors import RostraError


def run(arguments: Sequence[str]) -> None:
    parser = Parser("info", "Shows the agent's statistics: build, raft, gossip, runtime.")
    add_http_flags(parser)
    parser.value("format", "json: machine-readable output.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    sections = Api(options).get("/v1/agent/self", "querying agent", dict).get("Stats") or {}
    if options.format == "json":
        print_json(sections)
    else:
        for title, values in sorted(sections.items()):
            print_line(f"{title}:")
            for name, value in sorted(values.items()):
                print_line(f"\t{name} = {value}")
    if missed := sections.get("missed"):
        raise RostraError(f"failed to get statistics from these processes of the node: {', '.join(sorted(missed))}")
