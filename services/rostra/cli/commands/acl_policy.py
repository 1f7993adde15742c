"""``rostra acl policy``: manages policies, which are named sets of rules."""

from collections.abc import Sequence
from functools import partial

from rostra.cli.acl import common_commands
from rostra.cli.acl.common_commands import add_key_flags, add_output_flags, key_of, new_parser, required, show
from rostra.cli.acl.objects import POLICIES, Object, objects
from rostra.cli.files import text_of
from rostra.cli.flags import Parser

run_read = partial(common_commands.read, POLICIES)
run_delete = partial(common_commands.delete, POLICIES)
run_list = partial(common_commands.list_all, POLICIES)


def run_create(arguments: Sequence[str]) -> int:
    parser = new_parser(
        POLICIES,
        "create",
        """
        Creates a policy: a named set of rules that can be linked to tokens and roles.

            rostra acl policy create -name kv-read -rules 'key_prefix "app/" { policy = "read" }'

            rostra acl policy create -name web -rules @web.hcl
        """,
    )
    parser.value("name", "The policy name. May contain letters, digits, -, _ and one /.", metavar="name")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    policy: Object = {
        "Name": required(options, "name"),
        "Description": options.description or "",
        "Rules": text_of(options.rules or "", "rules"),
        "Datacenters": options.valid_datacenter or None,
    }
    return show(options, POLICIES, objects(options, POLICIES).create(policy))


def run_update(arguments: Sequence[str]) -> int:
    parser = new_parser(
        POLICIES,
        "update",
        """
        Updates a policy. Omitted fields are unchanged. With -id, -name renames the policy.

            rostra acl policy update -name web -rules @web.hcl
        """,
    )
    add_key_flags(parser, POLICIES)
    parser.switch("no-merge", "Replace the whole policy: omitted fields are cleared, including the rules.")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    client = objects(options, POLICIES)
    key = key_of(options, client, POLICIES)
    current = client.read(key)
    policy: Object = {"Name": current["Name"]} if options.no_merge else current
    if options.id and options.name:
        policy["Name"] = options.name
    if options.description is not None:
        policy["Description"] = options.description
    if options.rules is not None:
        policy["Rules"] = text_of(options.rules, "rules")
    if options.valid_datacenter:
        policy["Datacenters"] = options.valid_datacenter
    return show(options, POLICIES, client.update(key, policy))


def _add_content_flags(parser: Parser) -> None:
    parser.value("description", "A description of the policy.", default=None, metavar="text")
    parser.value("rules", "The rules, in HCL or JSON; @FILE reads them from a file, - from standard input.", default=None, metavar="rules")
    parser.values("valid-datacenter", "Restrict the policy to this datacenter; may be repeated.", metavar="name")
    add_output_flags(parser)
