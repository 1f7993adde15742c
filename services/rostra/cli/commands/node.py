"""``rostra node``: lists, removes and grants policies to the nodes that a secure cluster has admitted.

Besides servers and clients, the list includes replicas (DNS or gateway processes outside gossip) and links (other clusters that read this
one). The API marks both as ``Edge``.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from rostra.cli.commands import rotate
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import NOT_FOUND, OK, Api, path_of
from rostra.cli.output import print_json, print_line, print_table
from rostra.errors import BadRequest, NotFound, RostraError
lazy from rostra.agent.tls.authority import make_key

FORBIDDEN = 403
EXPORT_ADVICE = (
    "If that invitation is in cluster.json or invite, revoking it stops new nodes from joining with that file. "
    "Run rostra secrets export DIR after the revocation, and redistribute the files"
)
"""The advice about a revoked invitation. The API does not report which invitations are in the files of ``rostra init``."""


def run_list(arguments: Sequence[str]) -> None:
    parser = Parser("node list", "Lists the nodes, replicas and links that the cluster has admitted, including offline ones.")
    add_http_flags(parser)
    parser.value("format", "Output format; json is the API response.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    found = Api(options).get("/v1/acl/nodes", "listing the nodes", list)
    if options.format == "json":
        print_json(found)
    else:
        print_with_policies([("Node", "Type", "Address", "Renewed", "Invitation", "State"), *map(_row, found)], found)


def run_key(arguments: Sequence[str]) -> None:
    parser = Parser(
        "node key",
        """
        Prints a new private key for a secure server whose roles run on several hosts. It needs no agent.

            (umask 077; rostra node key > s1.key)

        Give the file to each process of that server as -node-key-file, and to no other node. It is as secret as cluster.json. No rotation
        changes it: if it leaks, treat the server as compromised.
        """,
    )
    parser.parse(arguments)
    for line in make_key().decode().splitlines():
        print_line(line)


def run_grant(arguments: Sequence[str]) -> None:
    parser = Parser(
        "node grant",
        """
        Replaces the policies of a node's own token. The node uses that token to register services from files, containers and pods,
        unless they have their own. Anyone who compromises the machine has these permissions too.

            rostra node grant web-1 -policy web-machines

        Removing a policy does not deregister existing instances.
        """,
        arguments="NAME",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.values(
        "policy",
        "A policy with service rules only. For a link, only read or deny rules for nodes and services.",
        metavar="name",
    )
    parser.switch("no-policy", "Remove all policies.")
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("Specify the name of a node; rostra node list shows the names", field="NAME")
    if bool(options.policy) == options.no_policy:
        raise BadRequest("Specify either -policy or -no-policy", field="policy")
    body = json.dumps({"Policies": [{"Name": name} for name in options.policy]}).encode()
    path = path_of("acl", "node", options.arguments[0])
    response = Api(options).request("PUT", path, "setting the policies of the node", body=body)
    node = json.loads(response.body)
    print_line(f"Policies of {node['Node']}: {_policy_names(node) or 'none'}")


def run_remove(arguments: Sequence[str]) -> None:
    parser = Parser(
        "node remove",
        """
        Removes a node permanently, even while it is running. The node is removed from the catalog and DNS, and gets no new keys or
        certificates. A server is also removed from Raft. Then the gossip key is rotated. A replica has no gossip key, and exits.

        If the command is interrupted, run it again.
        """,
        arguments="NAME",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.switch("revoke-invitation", "Also revoke the invitation that the node joined with, which may still be on its disk.")
    parser.switch(
        "keep-gossip-key",
        "Do not rotate the gossip key. To remove many nodes, use this flag and run rostra rotate gossip-key after the last one.",
    )
    options = parser.parse(arguments)
    if not options.arguments or not options.arguments[0]:
        raise BadRequest("Specify the name of a node; rostra node list shows the names", field="NAME")
    api, name = Api(options), options.arguments[0]
    _refuse_own_agent(api, name)
    query = {"revoke-invitation": ""} if options.revoke_invitation else {}
    response = api.request("DELETE", path_of("acl", "node", name), "removing the node", query, accepted=(OK, NOT_FOUND))
    if response.status != OK and not response.body:  # the path is unknown
        raise NotFound("Error removing the node: the agent does not provide this endpoint, and may be Consul")
    if response.status != OK:
        raise NotFound(f"Node {name} not found. If its removal was interrupted, finish with: rostra rotate gossip-key")
    removal = json.loads(response.body)
    print_line(f"Removed {name}" if removal["WasAdmitted"] else f"{name} is not admitted. Check rostra invite list for its invitation")
    for line in removal_advice(removal):
        print_line(line)
    if options.revoke_invitation and not removal["InvitationRevoked"]:
        print_line("No invitation was revoked: this node has no valid invitation. rostra invite list shows the other invitations")
    if removal.get("Edge"):  # a replica or link has no gossip key
        return
    if unrenewed := [each["Node"] for each in api.get("/v1/acl/nodes", "listing the nodes", list) if not each["RenewalTime"]]:
        print_line(
            "The servers may still accept its certificate until all nodes have renewed theirs. "
            f"No renewal is recorded for {len(unrenewed)} of them, such as {unrenewed[0]}: start them, or remove them"
        )
    if options.keep_gossip_key:
        print_line("The removed node still has the gossip key. Rotate it with: rostra rotate gossip-key")
        return
    rotate.rotate_secret(api, "gossip-key")
    # Marks the node as left again. If it is still running, it refuted the server's own force-leave. It cannot refute this one, because it
    # lacks the new gossip key.
    with suppress(RostraError):
        api.put(path_of("agent", "force-leave", name), "marking the member as left")


def kind_of(record: Mapping[str, Any]) -> str:
    """Returns the kind of a node, or of the nodes that an invitation admits."""
    if record.get("Link"):
        return "link"
    return "server" if record["Server"] else "replica" if record.get("Edge") else "client"


def _policy_names(record: Mapping[str, Any]) -> str:
    """Returns the policy names of a node or an invitation."""
    return ",".join(link["Name"] for link in record["Policies"])


def print_with_policies(table: Sequence[Sequence[str]], records: Sequence[Mapping[str, Any]]) -> None:
    """Prints a header and a row for each record. Adds a column of policies if any record has one."""
    if any(names := [_policy_names(record) for record in records]):
        table = [(*row, text or "-") for row, text in zip(table, ("Policies", *names), strict=True)]
    print_table(table)


def removal_advice(removal: Mapping[str, Any]) -> Iterator[str]:
    """Yields a line for each secret that a removed machine still has, with advice on what to do."""
    if removal["InvitationRevoked"]:
        yield f"Revoked its invitation {removal['InvitationID']}"
    elif removal["InvitationID"]:
        yield f"The node can rejoin with its invitation. Revoke it with: rostra invite revoke {removal['InvitationID']}"
    if removal["InvitationID"]:
        yield EXPORT_ADVICE
    if removal["Services"]:
        yield (
            f"The node had the tokens of these services: {', '.join(removal['Services'])}. Replace them; "
            "rostra acl token list shows all tokens"
        )
    if removal["Server"]:
        yield (
            "The node was a server, and had access to every secret. If it is compromised, run rostra rotate all. "
            "If the Raft log is stored in etcd, first revoke the node's etcd login"
        )


def _refuse_own_agent(api: Api, name: str) -> None:
    own = api.request("GET", "/v1/agent/self", "reading the name of the agent", accepted=(OK, FORBIDDEN))
    if own.status == OK and json.loads(own.body)["Config"]["NodeName"].lower() == name.lower():
        raise BadRequest(f"Cannot remove {name} through its own agent: run the command on another node")


def _row(node: Mapping[str, Any]) -> tuple[str, ...]:
    date = node["RenewalTime"]
    renewed = f"{date[:10]} {date[11:19]} UTC" if date else "unknown"
    return (node["Node"], kind_of(node), node["Address"] or "unknown", renewed, node["InvitationID"] or "-", node["State"])
