"""``rostra join``: makes a running agent join a cluster through one of its members."""

from collections.abc import Sequence

from rostra.cli import exits
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api, Refused, path_of
from rostra.cli.output import print_error, print_line, with_progress
from rostra.errors import BadRequest


def run(arguments: Sequence[str]) -> int:
    parser = Parser("join", "Joins the running agent to a cluster through the members at the given addresses.", arguments="ADDRESS...")
    add_http_flags(parser)
    parser.switch("wan", "Join the servers of another datacenter.")
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("At least one address to join must be specified; see rostra join -h")
    api = Api(options)
    joined_count = 0
    for address in with_progress(options.arguments, "Joining"):
        try:
            api.put(path_of("agent", "join", address), f"joining address '{address}'", {"wan": "1"} if options.wan else None)
            joined_count += 1
        except Refused as error:
            print_error(str(error))
    if not joined_count:
        print_error("Failed to join any nodes.")
        return exits.FAILED
    print_line(f"Successfully joined cluster by contacting {joined_count} nodes.")
    return exits.OK
