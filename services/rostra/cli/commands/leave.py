"""``rostra leave``: makes a running agent leave the cluster and exit."""

from collections.abc import Sequence

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import FORBIDDEN, Api, Refused
from rostra.cli.output import print_line
from rostra.errors import PermissionDenied


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "leave",
        "Makes the agent leave its cluster gracefully, and stops all processes of its node. The cluster does not report it as failed.",
    )
    add_http_flags(parser)
    options = parser.parse(arguments)
    api = Api(options)
    try:
        api.put("/v1/agent/leave", "leaving")
    except Refused as refused:
        if refused.code != FORBIDDEN or api.has_token:
            raise
        advice = (
            "Use a token with agent:write (-token, CONSUL_HTTP_TOKEN), or stop a client agent with Ctrl-C or SIGTERM, which also "
            "makes it leave"
        )
        raise PermissionDenied(f"{refused}. {advice}") from None
    print_line("Graceful leave complete")
