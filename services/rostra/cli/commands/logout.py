"""``rostra logout``: deletes the token that ``rostra login`` created."""

from collections.abc import Sequence

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api


def run(arguments: Sequence[str]) -> None:
    parser = Parser("logout", 'Deletes a token that was created by "rostra login". Pass the token with -token-file.')
    add_server_flags(parser)
    Api(parser.parse(arguments)).change("POST", "/v1/acl/logout", "destroying token")
