"""``rostra force-leave``: marks a member that will not return as left."""

import json
from collections.abc import Sequence
from typing import Final

from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import Api, Refused, path_of
from rostra.cli.output import print_error
from rostra.errors import BadRequest, RostraError

FORBIDDEN: Final = 403
MEMBER_QUERY_TIMEOUT_S: Final = 2.0
"""Short, because operators use this command to repair a cluster without a leader, and it must not wait for one."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "force-leave",
        """
        Marks a failed member as left, and removes its node, services and checks from the catalog. A member that is still alive refutes this
        and stays.

        In a secure cluster, the node remains a member, and receives the current secrets when it restarts. To remove it, use rostra node
        remove.
        """,
        arguments="NAME",
    )
    add_http_flags(parser)
    parser.switch("prune", "Also remove the member from the member list.")
    parser.switch("wan", "Remove a server from the WAN pool. Specify its name as NAME.DATACENTER.")
    options = parser.parse(arguments)
    if len(options.arguments) != 1:
        raise BadRequest("A single node name must be specified to force leave; see rostra force-leave -h")
    query = {name: "1" for name in ("prune", "wan") if getattr(options, name)}
    api, name = Api(options), options.arguments[0]
    api.put(path_of("agent", "force-leave", name), "force leaving", query)
    if not options.wan and (is_member := _is_member(api, name)) is not False:
        stays = f"{name} stays a member of this secure cluster" if is_member else f"If this is a secure cluster, {name} stays a member"
        print_error(f"{stays}, and receives the current secrets when it restarts. Remove it with: rostra node remove {name}")


def _is_member(api: Api, name: str) -> bool | None:
    """Whether the leader lists the node as admitted to a secure cluster. Returns None if the token may not read that list."""
    try:
        response = api.request("GET", "/v1/acl/nodes", "listing the nodes", timeout_s=MEMBER_QUERY_TIMEOUT_S)
    except Refused as error:
        return None if error.code == FORBIDDEN else False
    except RostraError:
        return False
    return any(each["Node"].lower() == name.lower() for each in json.loads(response.body))
