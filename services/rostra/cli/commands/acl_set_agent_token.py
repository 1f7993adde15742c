"""``rostra acl set-agent-token``: sets one of the tokens that an agent uses for its own requests."""

from collections.abc import Sequence
lazy from typing import Final

from rostra.cli.flags import Parser, add_server_flags, did_you_mean
from rostra.cli.http_api import Api, path_of
from rostra.cli.output import print_line
from rostra.errors import BadRequest

TOKEN_TYPES: Final = {
    "default": "default",
    "agent": "agent",
    "master": "agent_master",
    "recovery": "agent_recovery",
    "replication": "replication",
    "dns": "dns",
    "config_file_service_registration": "config_file_service_registration",
}
"""The API's name of each type of token."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "acl set-agent-token",
        """
        Sets one of the agent's own tokens. An empty TOKEN clears it. The change survives reloads and restarts, until that token
        is changed in the configuration. TYPE is one of:

            default      for requests and DNS queries without a token, and as the fallback for the types below

            agent        to register the node, and to deregister services

            recovery     to access the agent's own API while no server is reachable; Consul before 1.11 calls it master

            replication  to replicate tokens and policies from the primary datacenter

            dns          for DNS queries

            config_file_service_registration  for services defined in configuration files
        """,
        arguments="TYPE TOKEN",
        has_data=True,
    )
    add_server_flags(parser)
    options = parser.parse(arguments)
    given = options.arguments
    if len(given) < 2:
        raise BadRequest(f"Error! Missing {'TOKEN argument' if given else 'TYPE and TOKEN arguments'}")
    if len(given) > 2:
        raise BadRequest(f"Error! Too many arguments: expected 2 got {len(given)}")
    kind, token = given
    if kind not in TOKEN_TYPES:
        raise BadRequest(f"Unknown token type{did_you_mean(kind, TOKEN_TYPES)}")
    Api(options).put(path_of("agent", "token", TOKEN_TYPES[kind]), f'Failed to set ACL token "{kind}"', body={"Token": token})
    print_line(f'ACL token "{kind}" set successfully')
