"""``rostra reload``: makes a running agent reload its configuration files."""

from collections.abc import Sequence

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_line


def run(arguments: Sequence[str]) -> None:
    parser = Parser("reload", "Reloads the agent's configuration files. Settings that cannot be reloaded take effect at the next start.")
    add_http_flags(parser)
    options = parser.parse(arguments)
    Api(options).put("/v1/agent/reload", "reloading")
    print_line("Configuration reload triggered")
