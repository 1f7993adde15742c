"""``rostra link``: manages links, through which one secure cluster reads the nodes and services of another as a datacenter."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final

from rostra.cli.files import text_of
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api, path_of
from rostra.cli.output import print_error, print_json, print_line, print_table
from rostra.errors import BadRequest
lazy from rostra.common.admission.invitation import LINK_TEXT_PREFIX

FINGERPRINT_DISPLAY_LENGTH: Final = 16
COLOURS: Final = {"up": "green", "reporting": "green", "silent": "yellow", "down": "red", "refused": "red"}


def run_invite(arguments: Sequence[str]) -> None:
    parser = Parser(
        "link invite",
        """
        Prints an invitation that lets another secure cluster discover this cluster's services. NAME identifies the other cluster here.
        Pass the invitation to "rostra link add" in that cluster.

        The invitation is a secret, and can be used once. It replaces earlier invitations for NAME. Using it replaces any existing link
        NAME.
        """,
        arguments="NAME",
        arguments_max=1,
    )
    parser.values(
        "policy", "A policy that selects the visible nodes and services. Required. It may contain only read and deny rules.", metavar="name"
    )
    parser.value("ttl", "How long the invitation is valid. The link itself does not expire.", default="1h", metavar="duration")
    add_http_flags(parser)
    options = parser.parse(arguments)
    name = _argument(options, "a name for the other cluster")
    if not options.policy:
        raise BadRequest("Specify -policy, which selects the nodes and services that the other cluster can see", field="policy")
    body = {"Policies": options.policy, "TTL": options.ttl}
    offer = _request(options, "PUT", path_of("links", "inbound", name), "creating the invitation", body)
    for warning in offer["Warnings"]:
        print_error(f"Warning: {warning}")
    print_error(f"Invitation for the link {name}, valid for one use until {_time(offer['ExpirationTime'])}")
    print_line(offer["Invitation"])


def run_add(arguments: Sequence[str]) -> None:
    parser = Parser(
        "link add",
        """
        Adds another secure cluster as a read-only datacenter. FILE contains the output of "rostra link invite" in that cluster. Use - for
        standard input.

        The servers of this cluster must be able to reach the other cluster's servers on TCP ports 8300 and 8303.
        """,
        arguments="FILE",
        arguments_max=1,
    )
    parser.value("name", "The datacenter name to use here. By default, the other cluster's own datacenter name.", metavar="name")
    parser.value(
        "servers", "Comma-separated hosts to connect to instead of the advertised addresses, for example behind NAT.", metavar="hosts"
    )
    add_http_flags(parser)
    options = parser.parse(arguments)
    invitation = _read_invitation(_argument(options, "the file that contains the invitation, or - for standard input"))
    servers = [host.strip() for host in options.servers.split(",")] if options.servers else []
    body = {"Invitation": invitation, "Name": options.name, "Servers": servers}
    link = _request(options, "PUT", "/v1/links/outbound", "adding the link", body)
    print_line(f"Added the link {link['Name']}")
    if link["State"] != "up":
        print_error(f"Warning: the link is not up yet: {link['Error'] or 'no response'}. rostra link list shows its state.")


def run_revoke(arguments: Sequence[str]) -> None:
    parser = Parser("link revoke", "Revokes another cluster's access, and deletes its invitation.", arguments="NAME", arguments_max=1)
    add_http_flags(parser)
    options = parser.parse(arguments)
    name = _argument(options, "the name of an inbound link; rostra link list shows the names")
    _request(options, "DELETE", path_of("links", "inbound", name), "revoking the link")
    print_line(f"Revoked the link {name}")


def run_remove(arguments: Sequence[str]) -> None:
    parser = Parser("link remove", "Removes a linked datacenter, even if it is unreachable.", arguments="NAME", arguments_max=1)
    add_http_flags(parser)
    options = parser.parse(arguments)
    name = _argument(options, "the name of an outbound link; rostra link list shows the names")
    _request(options, "DELETE", path_of("links", "outbound", name), "removing the link")
    print_line(f"Removed the link {name}")
    print_error("Its credentials remain valid until you run rostra link revoke in the other cluster.")


def run_list(arguments: Sequence[str]) -> None:
    parser = Parser("link list", "Lists the clusters that this cluster reads (outbound), and those that can read it (inbound).")
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    add_http_flags(parser)
    options = parser.parse(arguments)
    links = _request(options, "GET", "/v1/links", "listing the links")
    if options.format == "json":
        print_json(links)
        return
    print_table([("Name", "Direction", "State", "Last contact", "Policies", "CA"), *map(_row, links)], COLOURS)
    for link in links:
        if link["Error"]:
            print_error(f"{link['Name']}: {link['Error']}")


def _argument(options: Namespace, what: str) -> str:
    if not options.arguments or not options.arguments[0]:
        raise BadRequest(f"Specify {what}")
    return str(options.arguments[0])


def _read_invitation(path: str) -> str:
    try:
        return text_of(path if path == "-" else f"@{path}", "invitation").strip()
    except BadRequest:
        if path.startswith(LINK_TEXT_PREFIX):  # the usual error would print the secret
            raise BadRequest("Specify a file or - for standard input, not the invitation itself", field="invitation") from None
        raise


def _request(options: Namespace, method: str, path: str, doing: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    return json.loads(Api(options).request(method, path, doing, body=data).body)


def _row(link: Mapping[str, Any]) -> Sequence[str]:
    policies = ",".join(link["Policies"]) or "-"
    fingerprint = link["Fingerprint"][:FINGERPRINT_DISPLAY_LENGTH] or "-"
    return link["Name"], link["Direction"], link["State"], _time(link["LastContact"]), policies, fingerprint


def _time(text: str | None) -> str:
    return f"{text[:10]} {text[11:19]} UTC" if text else "-"
