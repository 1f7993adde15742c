"""``rostra acl binding-rule``: manages binding rules, which decide the permissions of a token that is created by a login."""

from collections.abc import Sequence
from functools import partial

from rostra.cli.acl import common_commands
from rostra.cli.acl.common_commands import add_key_flags, add_output_flags, new_parser, required, show
from rostra.cli.acl.link_flags import variable
from rostra.cli.acl.objects import BINDING_RULES, Object, objects
from rostra.cli.flags import Namespace, Parser
from rostra.cli.output import print_error
from rostra.errors import BadRequest

run_read = partial(common_commands.read, BINDING_RULES)
run_delete = partial(common_commands.delete, BINDING_RULES)
run_list = partial(common_commands.list_all, BINDING_RULES)

FIELDS = {"description": "Description", "bind_type": "BindType", "bind_name": "BindName", "selector": "Selector"}
"""Maps flags to the fields of the API."""


def run_create(arguments: Sequence[str]) -> int:
    parser = new_parser(
        BINDING_RULES,
        "create",
        """
        Creates a binding rule. A login whose attributes match the selector gets a service identity or a role.

            rostra acl binding-rule create -method ci -bind-type service -bind-name '${value.project}' -selector 'value.branch==main'
        """,
    )
    parser.value("method", "The auth method that the rule belongs to.", metavar="name")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    rule: Object = {"AuthMethod": required(options, "method"), "BindType": "service"}
    required(options, "bind-name")
    rule |= _fields(options)
    return show(options, BINDING_RULES, objects(options, BINDING_RULES).create(rule))


def run_update(arguments: Sequence[str]) -> int:
    parser = new_parser(BINDING_RULES, "update", "Updates a binding rule. Omitted fields are unchanged.")
    add_key_flags(parser, BINDING_RULES)
    parser.switch("no-merge", "Replace the whole rule: omitted fields are cleared.")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    if not options.id:
        raise BadRequest("Cannot update a binding rule without specifying the -id parameter", field="id")
    client = objects(options, BINDING_RULES)
    key = client.full_id(options.id)
    rule = client.read(key)
    if options.no_merge:
        required(options, "bind-name")
        rule = {"AuthMethod": rule["AuthMethod"], "BindType": "service"}
    elif options.bind_type not in ("", "templated-policy"):
        rule.pop("BindVars", None)
    rule |= _fields(options)
    if options.selector == "" and rule.get("Selector"):
        print_error("Warning: an empty -selector is ignored. To match every login, use -no-merge and repeat all other fields")
    return show(options, BINDING_RULES, client.update(key, rule))


def _add_content_flags(parser: Parser) -> None:
    parser.value("bind-name", "The name of the service or role. ${NAME} stands for an attribute of the login.", metavar="name")
    parser.value(
        "bind-type",
        "What to bind to the token: service or node (an identity), role, policy or templated-policy. A role or policy that does not exist "
        "grants nothing. Default: service.",
        metavar="type",
    )
    parser.values("bind-vars", "A variable of the templated policy; may be repeated.", metavar="name:value", convert=variable)
    parser.value("description", "A description of the rule.", metavar="text")
    parser.value(
        "selector",
        "A filter expression on the login attributes. If omitted, every login matches.",
        default=None,
        metavar="expression",
    )
    add_output_flags(parser)


def _fields(options: Namespace) -> Object:
    """Returns the API fields that the flags set."""
    given = {field: value for name, field in FIELDS.items() if (value := getattr(options, name))}
    return {**given, "BindVars": dict(options.bind_vars)} if options.bind_vars else given
