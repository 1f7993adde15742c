"""``rostra operator raft``: lists and removes the servers of the Raft configuration, and transfers leadership."""

import json
from collections.abc import Sequence

from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import OK, Api
from rostra.cli.output import print_json, print_line, print_table
from rostra.errors import BadRequest, RostraError

COLOURS = {"leader": "green"}
UNKNOWN = "unknown"
UNHEALTHY = 429
INDEXES_WAIT_S = 3.0


def run_list_peers(arguments: Sequence[str]) -> None:
    parser = Parser("operator raft list-peers", "Lists the servers in the Raft configuration of a datacenter, and shows the leader.")
    add_server_flags(parser)
    parser.value("format", "Output format; json is the API response.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    api = Api(options)
    configuration = api.get("/v1/operator/raft/configuration", "getting peers", dict)
    if options.format == "json":
        print_json(configuration)
        return
    rows = [["Node", "ID", "Address", "State", "Voter", "RaftProtocol", "Commit Index", "Trails Leader By"]]
    leader = next((server["ID"] for server in configuration["Servers"] if server["Leader"]), None)
    indexes = _last_indexes(api) if leader else {}
    for server in configuration["Servers"]:
        state = "leader" if server["Leader"] else "follower"
        voter = "true" if server["Voter"] else "false"
        index = indexes.get(server["ID"])
        progress = [str(index or UNKNOWN), "-" if server["Leader"] else _lag(indexes.get(leader), index)]
        rows.append([server["Node"], server["ID"], server["Address"], state, voter, str(server["ProtocolVersion"]), *progress])
    print_table(rows, COLOURS)


def _last_indexes(api: Api) -> dict[str | None, int]:
    """Returns the last log index of each server by ID, as the leader knows it.

    Returns no indexes instead of failing if the leader does not respond, because that is when the list of peers is needed most.
    """
    try:
        response = api.request(
            "GET", "/v1/operator/autopilot/health", "getting indexes", accepted=(OK, UNHEALTHY), timeout_s=INDEXES_WAIT_S
        )
        return {server["ID"]: server["LastIndex"] for server in json.loads(response.body)["Servers"] or ()}
    except RostraError, ValueError, KeyError:
        return {}


def _lag(leader_index: int | None, index: int | None) -> str:
    if not leader_index or not index:
        return UNKNOWN
    count = max(leader_index - index, 0)
    return f"{count} commit" if count == 1 else f"{count} commits"


def run_remove_peer(arguments: Sequence[str]) -> None:
    parser = Parser(
        "operator raft remove-peer",
        """
        Removes a server from the Raft configuration. Use it for a server that has failed permanently and was not removed automatically. If
        the server still shows in "rostra members", prefer rostra force-leave; a live server is added again. In a secure cluster, use rostra
        node remove: after the other two commands, the server is still a member.
        """,
    )
    add_server_flags(parser)
    parser.value("address", "The address of the server to remove, as IP:port.", metavar="address")
    parser.value("id", "The ID of the server to remove.", metavar="id")
    options = parser.parse(arguments)
    if options.address and options.id:
        raise BadRequest("Error removing peer: cannot give both an address and id")
    if not options.address and not options.id:
        raise BadRequest("Error removing peer: an address or id is required for the peer to remove")
    name = "address" if options.address else "id"
    value = options.address or options.id
    Api(options).change("DELETE", "/v1/operator/raft/peer", "removing peer", {name: value})
    print_line(f'Removed peer with {name} "{value}"')


def run_transfer_leader(arguments: Sequence[str]) -> None:
    parser = Parser(
        "operator raft transfer-leader",
        """
        Transfers Raft leadership to another server, for example before maintenance. Returns once that server is the leader. Writes wait
        during the transfer; none is lost.
        """,
    )
    add_server_flags(parser)
    parser.value(
        "id",
        "The ID of the new leader. Defaults to the most up-to-date server. If it is already the leader, nothing changes.",
        metavar="id",
    )
    options = parser.parse(arguments)
    query = {"id": options.id} if options.id else {}
    Api(options).change("POST", "/v1/operator/raft/transfer-leader", "transferring leadership", query)
    print_line("Success")
