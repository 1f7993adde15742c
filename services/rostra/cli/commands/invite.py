"""``rostra invite``: creates, lists and revokes the invitations with which new machines join a secure cluster. ``-edge`` invites only
*replicas*: DNS or gateway processes that belong to no node. An invitation is *outdated* once the CA has been rotated too often since its
creation."""

import json
from collections.abc import Sequence

from rostra.cli.commands.node import EXPORT_ADVICE, FORBIDDEN, kind_of, print_with_policies, removal_advice
from rostra.cli.commands.rotate import ca_rotations_left
from rostra.cli.flags import Parser, add_http_flags
from rostra.cli.http_api import NOT_FOUND, OK, Api, Refused, path_of
from rostra.cli.output import print_error, print_json, print_line
from rostra.common.model.admission import node_accessor
from rostra.errors import BadRequest, NotFound


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "invite",
        """
        Prints an invitation, and nothing else on standard output. A new machine joins with it:

            rostra agent -invite INVITATION -data-dir DIR

        An invitation is a secret. A server invitation gives full control of the cluster. Invitations require a secure cluster.
        "rostra invite list" and "rostra invite revoke" manage invitations.
        """,
    )
    add_http_flags(parser)
    parser.switch("server", "Invite servers instead of clients.")
    parser.switch(
        "edge",
        "Invite only replicas: rostra dns and rostra gateway with -servers. They need it at every start, so add -ttl never.",
    )
    parser.unsigned("uses", "Admit at most this many machines. Unlimited by default.")
    parser.value("ttl", "How long the invitation is valid, such as 10m or 24h, or never for no expiry.", default="1h", metavar="duration")
    parser.values(
        "policy", "Attach this policy to each machine, so that its service files, containers and pods need no token.", metavar="name"
    )
    options = parser.parse(arguments)
    api, request_body = Api(options), {"Server": options.server, "Uses": options.uses, "TTL": options.ttl}
    if options.edge:
        request_body["Edge"] = True
    if options.policy:
        request_body["Policies"] = [{"Name": name} for name in options.policy]
    created = json.loads(api.request("PUT", "/v1/acl/invitation", "creating the invitation", body=json.dumps(request_body).encode()).body)
    validity = f"valid until {_time(created['ExpirationTime'])}" if created["ExpirationTime"] else "valid until it is revoked"
    print_error(f"Invitation {created['ID']} for {kind_of(request_body)}s, {validity}")
    print_line(created["Invitation"])


def run_list(arguments: Sequence[str]) -> None:
    parser = Parser("invite list", "Lists the invitations that have neither expired nor been revoked, without their secrets.")
    add_http_flags(parser)
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    api = Api(options)
    found = api.get("/v1/acl/invitations", "listing the invitations", list)
    if options.format == "json":
        print_json(found)
        return
    outdated = {name for name, left in ca_rotations_left(api).items() if left < 0} if found else set()
    expiry = {each["ID"]: "outdated" if each["ID"] in outdated else _time(each["ExpirationTime"]) for each in found}
    rows = [(each["ID"], f"{kind_of(each)}s", f"{each['Used']} of {each['Uses'] or 'any'}", expiry[each["ID"]]) for each in found]
    print_with_policies([("ID", "For", "Used", "Expires"), *rows], found)
    if outdated:
        print_error(
            "An outdated invitation refers to a CA from six or more rotations ago. Replace it with rostra secrets export or rostra invite."
        )


def run_revoke(arguments: Sequence[str]) -> None:
    parser = Parser(
        "invite revoke",
        """
        Revokes the invitation with this ID. Nodes that joined with it remain members.

        With -node, removes that client instead, as "rostra node remove -keep-gossip-key" does.
        """,
        arguments="[ID]",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("node", "The name of an admitted client.", metavar="name")
    options = parser.parse(arguments)
    if bool(options.node) == bool(options.arguments):
        raise BadRequest("Specify either the ID of an invitation or -node; rostra invite list shows the IDs")
    api = Api(options)
    if not options.node:
        is_for_link = _is_for_link(api, options.arguments[0])
        api.change("DELETE", path_of("acl", "invitation", options.arguments[0]), "revoking the invitation")
        print_line("Revoked the invitation")
        if not is_for_link:  # the exported files never contain the invitation of a link
            print_error(EXPORT_ADVICE)
        return
    path = path_of("acl", "token", node_accessor(options.node))
    found = api.request("GET", path, "reading the node's token", accepted=(OK, FORBIDDEN, NOT_FOUND))
    if found.status != OK and b"ACL not found" in found.body:
        api.get("/v1/acl/invitations", "reading the node's token", list)  # the caller's own token may be the unknown one
        raise NotFound(f"No admitted node is named {options.node}")
    node = api.get(path_of("catalog", "node", options.node), "reading the node", dict)
    if "consul" in (node.get("Services") or {}):
        raise BadRequest(f"{options.node} is a server: remove it with rostra node remove", field="node")
    removal = api.request("DELETE", path_of("acl", "node", options.node), "removing the node")
    for line in removal_advice(json.loads(removal.body)):
        print_error(line)
    print_line(f"Revoked the token of {options.node}")


def _is_for_link(api: Api, invitation_id: str) -> bool:
    """Whether the invitation is known to be for a link. A refused lookup must not prevent the revocation."""
    try:
        found = api.get("/v1/acl/invitations", "revoking the invitation", list, hints=False)
    except Refused:
        return False
    return any(each["ID"] == invitation_id and kind_of(each) == "link" for each in found)


def _time(text: str | None) -> str:
    return f"{text[:10]} {text[11:19]} UTC" if text else "never"
