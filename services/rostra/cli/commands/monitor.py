"""``rostra monitor``: streams an agent's log."""

from collections.abc import Sequence

from rostra.cli import exits
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_bytes, print_error


def run(arguments: Sequence[str]) -> int:
    parser = Parser("monitor", "Streams the agent's log, at any log level, until Ctrl-C.")
    add_http_flags(parser)
    parser.value("log-level", "Minimum log level: trace, debug, info, warn or error.", default="INFO", metavar="level")
    parser.switch("log-json", "Show each entry as JSON.")
    options = parser.parse(arguments)
    query = {"loglevel": options.log_level, **({"logjson": "true"} if options.log_json else {})}
    try:
        for chunk in Api(options).stream("/v1/agent/monitor", "starting monitor", query):
            print_bytes(chunk)
    except KeyboardInterrupt:
        return exits.OK  # Ctrl-C is the normal way to stop
    print_error("The log stream was closed: the agent has stopped or crashed.")
    return exits.FAILED
