"""``rostra keyring``: lists and changes the gossip encryption keys on every member of a running cluster."""

from collections.abc import Mapping, Sequence
lazy from typing import Any

from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_line
from rostra.errors import BadRequest

PATH = "/v1/operator/keyring"
RELAY_FACTOR_MAX = 5
CHANGES = {
    "install": ("POST", "==> Installing new gossip encryption key...", "installing the key"),
    "use": ("PUT", "==> Changing primary gossip encryption key...", "changing the primary key"),
    "remove": ("DELETE", "==> Removing gossip encryption key...", "removing the key"),
}
"""For each flag: the HTTP method, the line to print, and the description of the action for error messages."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "keyring",
        """
        Manages the gossip encryption keys on all members of the LAN and WAN pools. To rotate keys without losing a member, -install the new
        key, -use it, then -remove the old one. After each step, check with -list that every member has applied it. A client agent lists
        only its LAN pool. Exit code 0 means that every member responded successfully.
        """,
    )
    add_http_flags(parser)
    parser.value("install", "Install this key on every member.", metavar="key")
    parser.switch("list", "List all keys, and how many members have them.")
    parser.switch("list-primary", "List the primary keys, which members use for encryption.")
    parser.switch("local-only", "With -list and -list-primary: exclude the WAN pool.")
    parser.number("relay-factor", "Also relay each response through this many other members, 0 to 5.")
    parser.value("remove", "Remove this key from every member. It must not be the primary key.", metavar="key")
    parser.value("use", "Make this the primary encryption key on every member. It must already be installed.", metavar="key")
    options = parser.parse(arguments)
    given = vars(options)
    actions = [name for name in ("install", "use", "remove", "list", "list_primary") if given[name]]
    if len(actions) != 1:
        raise BadRequest("Only a single action is allowed" if actions else "One action is needed; see rostra keyring -h")
    if not 0 <= options.relay_factor <= RELAY_FACTOR_MAX:
        raise BadRequest(f"Error parsing relay factor: Relay factor must be in range: [0, {RELAY_FACTOR_MAX}]", field="relay-factor")
    if actions[0] in CHANGES:
        _change(options, actions[0])
    else:
        _list(options, is_primary=actions[0] == "list_primary")


def _change(options: Namespace, action: str) -> None:
    if options.local_only:
        raise BadRequest(
            "-local-only is for -list and -list-primary only: key changes always apply to both the LAN and WAN pools", field="local-only"
        )
    method, announcement, doing = CHANGES[action]
    print_line(announcement)
    Api(options).change(method, PATH, doing, _query(options), {"Key": vars(options)[action]})


def _list(options: Namespace, *, is_primary: bool) -> None:
    print_line(f"==> Gathering installed {'primary ' if is_primary else ''}encryption keys...")
    query = {**_query(options), **({"local-only": "true"} if options.local_only else {})}
    for pool in Api(options).get(PATH, "listing keys", list, query):
        print_line(f"\n{_title(pool)}:")
        keys: Mapping[str, int] = pool["PrimaryKeys" if is_primary else "Keys"] or {}
        for key, count in sorted(keys.items()):
            print_line(f"  {key} [{count}/{pool['NumNodes']}]")


def _query(options: Namespace) -> dict[str, str]:
    return {"relay-factor": str(options.relay_factor)} if options.relay_factor else {}


def _title(pool: Mapping[str, Any]) -> str:
    return "WAN" if pool["WAN"] else f"{pool['Datacenter']} (LAN)"
