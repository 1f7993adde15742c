"""``rostra operator raft``: the servers of the Raft configuration."""

from __future__ import annotations

from collections.abc import Sequence

from rostra.cli import exits
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_json, print_table
from rostra.errors import BadRequest

COLOURS = {"leader": "green"}


def run_list_peers(arguments: Sequence[str]) -> int:
    parser = Parser("operator raft list-peers", "Lists the servers in the Raft configuration of a datacenter, and who leads.")
    add_server_flags(parser)
    parser.value("format", "json: the API's answer, for programs.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    configuration = Api(options).get("/v1/operator/raft/configuration", "getting peers", dict)
    if options.format == "json":
        print_json(configuration)
        return exits.OK
    rows = [["Node", "ID", "Address", "State", "Voter", "RaftProtocol"]]
    for server in configuration["Servers"]:
        state = "leader" if server["Leader"] else "follower"
        voter = "true" if server["Voter"] else "false"
        rows.append([server["Node"], server["ID"], server["Address"], state, voter, str(server["ProtocolVersion"])])
    print_table(rows, COLOURS)
    return exits.OK


def run_remove_peer(arguments: Sequence[str]) -> int:
    parser = Parser(
        "operator raft remove-peer",
        """
        Removes a server from the Raft configuration: one that will not come back, and that the cluster has not let go of by
        itself. Where the server still shows in "rostra members", rostra force-leave is the better way; one that is alive is
        taken in again.
        """,
    )
    add_server_flags(parser)
    parser.value("address", "The server with this address, IP:port.", metavar="address")
    parser.value("id", "The server with this ID.", metavar="id")
    options = parser.parse(arguments)
    if options.address and options.id:
        raise BadRequest("Error removing peer: cannot give both an address and id")
    if not options.address and not options.id:
        raise BadRequest("Error removing peer: an address or id is required for the peer to remove")
    name = "address" if options.address else "id"
    value = options.address or options.id
    Api(options).change("DELETE", "/v1/operator/raft/peer", "removing peer", {name: value})
    print(f'Removed peer with {name} "{value}"')
    return exits.OK


def run_transfer_leader(arguments: Sequence[str]) -> int:
    parser = Parser(
        "operator raft transfer-leader",
        """
        Has the leader of the Raft configuration hand over to another server, before maintenance for instance. Returns once
        that server leads; writes wait meanwhile, none is lost.
        """,
    )
    add_server_flags(parser)
    parser.value("id", "The ID of the server that is to lead; else the one that is furthest on.", metavar="id")
    options = parser.parse(arguments)
    query = {"id": options.id} if options.id else {}
    Api(options).change("POST", "/v1/operator/raft/transfer-leader", "transferring leadership", query)
    print("Success")
    return exits.OK
