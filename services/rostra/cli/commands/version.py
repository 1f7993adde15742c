"""``rostra version``: shows the version of rostra and of its gossip protocol."""

from collections.abc import Sequence

from rostra.cli.flags import Parser
from rostra.cli.output import print_json, print_line
from rostra.version import VERSION

GOSSIP_PROTOCOL = {"Default": 2, "Min": 2, "Max": 3}
"""The tags ``vsn``, ``vsn_min`` and ``vsn_max`` that a member carries."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser("version", "Shows the version of rostra. It does not contact an agent.")
    parser.value("format", "Output format; json is machine-readable.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    if options.format == "json":
        print_json({"Version": VERSION, "Revision": "", "Prerelease": "", "RPC": GOSSIP_PROTOCOL})
    else:
        print_line(f"rostra v{VERSION}")
        print_line("Protocol {Default} spoken by default, understands {Min} to {Max}".format_map(GOSSIP_PROTOCOL))
