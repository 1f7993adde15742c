"""``rostra acl token``: creates, reads, clones, updates, lists and deletes ACL tokens."""

from collections.abc import Sequence
from functools import partial

from rostra.cli import exits
from rostra.cli.acl import common_commands
from rostra.cli.acl.common_commands import add_key_flags, add_output_flags, key_of, new_parser, show
from rostra.cli.acl.link_flags import Links, add_append_flags, add_link_flags, links, merge, required_links
from rostra.cli.acl.objects import TOKENS, AccessObjects, Object, objects
from rostra.cli.flags import Namespace
from rostra.cli.http_api import Api
from rostra.cli.output import print_error, print_line, visible
from rostra.errors import Unsupported
lazy from rostra.cli.acl.token_uses import UNKNOWN, dependents_of
lazy from rostra.common.text.durations import format_duration

run_list = partial(common_commands.list_all, TOKENS)

MERGE_FLAGS = {
    "Policies": "merge-policies",
    "Roles": "merge-roles",
    "ServiceIdentities": "merge-service-identities",
    "NodeIdentities": "merge-node-identities",
    "TemplatedPolicies": "merge-templated-policies",
}
"""For each API field with links (policies, roles or identities), the flag that keeps the token's existing links on an update."""


def run_create(arguments: Sequence[str]) -> int:
    parser = new_parser(
        TOKENS,
        "create",
        """
        Creates a token and shows it. Requests send its secret ID; everything else refers to it by its accessor ID, which is not secret.

            rostra acl token create -description "web servers" -service-identity web

            rostra acl token create -policy-name kv-read -expires-ttl 8h
        """,
    )
    parser.value("accessor", "The accessor ID, a UUID; random by default.", metavar="id")
    parser.value("description", "A description of the token.", metavar="text")
    parser.duration("expires-ttl", "Token lifetime, 1m to 24h. By default, the token never expires.")
    parser.value("name", "A human-readable name; it need not be unique.", metavar="name")
    parser.switch("local", "Create a local token, valid only in this datacenter.")
    parser.value("secret", "The secret ID, a UUID; random by default.", metavar="id")
    add_link_flags(parser, has_roles=True)
    add_output_flags(parser)
    options = parser.parse(arguments)
    api = Api(options)
    token: Object = {
        "AccessorID": options.accessor,
        "SecretID": options.secret,
        "Description": options.description,
        "Local": options.local,
        **({"Name": options.name} if options.name else {}),
        **required_links(options, api, "token", has_roles=True),
    }
    if options.expires_ttl:
        token["ExpirationTTL"] = format_duration(options.expires_ttl)
    return show(options, TOKENS, AccessObjects(api, TOKENS).create(token))


def run_read(arguments: Sequence[str]) -> int:
    parser = new_parser(TOKENS, "read", "Shows one token.")
    add_key_flags(parser, TOKENS)
    parser.switch("expanded", "Also show the rules of its policies, and its roles.")
    parser.switch("self", "Read the token that this command uses.")
    add_output_flags(parser)
    options = parser.parse(arguments)
    client = objects(options, TOKENS)
    key = "self" if options.self else key_of(options, client, TOKENS)
    if not options.expanded:
        return show(options, TOKENS, client.read(key))
    token = client.read(client.read(key)["AccessorID"] if options.self else key, {"expanded": "true"})
    if "ResolvedByAgent" not in token:
        raise Unsupported("The agent did not return an expanded token, and may be too old to support -expanded")
    return show(options, TOKENS, token)


def run_clone(arguments: Sequence[str]) -> int:
    parser = new_parser(TOKENS, "clone", "Creates a token with the same permissions as an existing one, and with new IDs.")
    add_key_flags(parser, TOKENS)
    parser.value("description", "A description of the new token. Defaults to the original's description.", metavar="text")
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    client = objects(options, TOKENS)
    body = {"Description": options.description} if options.description else {}
    return show(options, TOKENS, client.clone(key_of(options, client, TOKENS), body))


def run_delete(arguments: Sequence[str]) -> int:
    parser = new_parser(TOKENS, "delete", "Deletes a token immediately. Then lists the instances and sessions that depended on it.")
    add_key_flags(parser, TOKENS)
    options = parser.parse(arguments)
    api = Api(options)
    client = AccessObjects(api, TOKENS)
    key = key_of(options, client, TOKENS, must_be_single=True)
    client.delete(key)
    print_line(f'Token "{visible(key)}" deleted successfully')
    at_risk, _, related_tokens = dependents_of(api, key)
    for other in sorted(related_tokens):
        print_error(
            f"Another token of the same grant is still valid. To revoke all its access, also run: rostra acl token delete -id {other}"
        )
    if at_risk:
        is_unknown = all(line.startswith(UNKNOWN) for line in at_risk)
        in_use = "the token was in use, or may have been. Give these applications another one:"
        print_error("\n".join([f"Warning: {'could not check what depended on the token:' if is_unknown else in_use}", *at_risk]))
    return exits.OK


def run_update(arguments: Sequence[str]) -> int:
    parser = new_parser(
        TOKENS,
        "update",
        """
        Updates a token. Its policies, roles and identities are replaced by those given, unless the matching -merge flag is set:
        without -merge-policies and without a policy, the token has no policy afterwards. The -append flags only add entries. With one of
        them or with -name, the token also keeps the types of entries that are not specified.

            rostra acl token update -id 5acc -append-policy-name kv-write
        """,
    )
    add_key_flags(parser, TOKENS, "With -id, the token's new name. Otherwise, the name of the token or grant to update.")
    parser.value("description", "A description of the token.", metavar="text")
    for field, flag in MERGE_FLAGS.items():
        parser.switch(flag, f"Keep the token's existing {_in_words(field)}, and add the specified ones.")
    add_link_flags(parser, has_roles=True)
    add_append_flags(parser)
    add_output_flags(parser)
    options = parser.parse(arguments)
    api = Api(options)
    client = AccessObjects(api, TOKENS)
    key = key_of(options, client, TOKENS)
    given, appended = links(options, api), links(options, api, "append_")
    token = client.read(key)
    token["Description"] = options.description or token["Description"]
    if options.name:
        token["Name"] = options.name
    emptied = _update_links(token, given, appended, options)
    code = show(options, TOKENS, client.update(key, token))
    if emptied:
        flags = " ".join(f"-{MERGE_FLAGS[field]}" for field in emptied)
        print_error(f"The token has lost its {', '.join(map(_in_words, emptied))}: to keep them, give {flags}")
    return code


def _update_links(token: Object, given: Links, appended: Links, options: Namespace) -> list[str]:
    """Updates the token's links according to the flags. Returns the fields that became empty because no flag mentioned them."""
    emptied = []
    for field, flag in MERGE_FLAGS.items():
        current = token.pop(field, None) or []
        is_untouched = field not in given and bool(appended or options.name)
        keeps = is_untouched or field in appended or getattr(options, flag.replace("-", "_"))
        if linked := merge(current if keeps else (), [*given.get(field, ()), *appended.get(field, ())]):
            token[field] = linked  # empty fields are omitted, because an old Consul does not know them all
        elif current:
            emptied.append(field)
    return emptied


def _in_words(field: str) -> str:
    return MERGE_FLAGS[field].removeprefix("merge-").replace("-", " ")
