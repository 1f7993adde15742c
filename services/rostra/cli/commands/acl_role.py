"""``rostra acl role``: manages roles, which are named sets of policies and identities that can be assigned to tokens."""

from collections.abc import Sequence
from functools import partial

from rostra.cli.acl import common_commands
from rostra.cli.acl.common_commands import add_output_flags, key_of, new_parser, required, show
from rostra.cli.acl.link_flags import add_link_flags, links, merge, required_links
from rostra.cli.acl.objects import ROLES, AccessObjects, Object
from rostra.cli.flags import Parser
from rostra.cli.http_api import Api

run_read = partial(common_commands.read, ROLES)
run_delete = partial(common_commands.delete, ROLES)
run_list = partial(common_commands.list_all, ROLES)


def run_create(arguments: Sequence[str]) -> int:
    parser = new_parser(
        ROLES,
        "create",
        """
        Creates a role: a named set of policies and identities that can be assigned to tokens.

            rostra acl role create -name backend -policy-name kv-read -service-identity api
        """,
    )
    _add_content_flags(parser)
    options = parser.parse(arguments)
    name = required(options, "name")
    api = Api(options)
    role = {"Name": name, "Description": options.description, **required_links(options, api, "role", has_roles=False)}
    return show(options, ROLES, AccessObjects(api, ROLES).create(role))


def run_update(arguments: Sequence[str]) -> int:
    parser = new_parser(
        ROLES,
        "update",
        "Updates a role. Omitted fields are unchanged; policies and identities are added. With -id, -name renames the role.",
    )
    parser.value("id", "The ID of the role, or a unique prefix of it.", metavar="id")
    parser.switch("no-merge", "Replace the whole role: omitted fields are cleared.")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    api = Api(options)
    client = AccessObjects(api, ROLES)
    key = key_of(options, client, ROLES)
    given = links(options, api)
    if options.no_merge:
        role: Object = {"Name": options.name, "Description": options.description, **given}
    else:
        role = client.read(key)
        role["Name"] = options.name or role["Name"]
        role["Description"] = options.description or role["Description"]
        role |= {field: merge(role.get(field) or (), added) for field, added in given.items()}
    return show(options, ROLES, client.update(key, role))


def _add_content_flags(parser: Parser) -> None:
    parser.value("name", "The role name. May contain letters, digits, - and _.", metavar="name")
    parser.value("description", "A description of the role.", metavar="text")
    add_link_flags(parser, has_roles=False)
    add_output_flags(parser)
