"""What the ``acl`` commands have in common: the flags that name an object, how it is printed, and the commands that are the same for
every kind of object (``read``, ``delete``, ``list``). A ``Kind`` describes one kind of ACL object: token, policy, role, auth method or
binding rule. An object's *key* is its ID, or the name of an auth method."""

from collections.abc import Sequence

from rostra.cli import exits
from rostra.cli.acl.objects import AUTH_METHODS, BINDING_RULES, POLICIES, ROLES, TOKENS, AccessObjects, Kind, Object, objects
from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.output import print_json, print_line, print_text, visible
from rostra.errors import BadRequest
lazy from rostra.cli.acl.token_names import id_of_named

DELETION = {
    POLICIES: "Deletes a policy. Tokens and roles that are linked to it lose its permissions immediately.",
    ROLES: "Deletes a role. Tokens that are linked to it lose its permissions immediately.",
    AUTH_METHODS: "Deletes an auth method with its binding rules, and all tokens that were created by logging in with it.",
}
"""The descriptions of the ``delete`` commands that affect more than the object itself."""


def new_parser(kind: Kind, verb: str, description: str) -> Parser:
    """Returns a parser with the flags that all commands on ACL objects share."""
    parser = Parser(f"acl {kind.path} {verb}", description)
    add_server_flags(parser)
    return parser


def add_output_flags(parser: Parser) -> None:
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    parser.switch("meta", "Show the content hash and the Raft indexes too.")


def add_key_flags(parser: Parser, kind: Kind, name_help: str = "") -> None:
    """Adds the flags that identify an object."""
    if kind.key == "Name":
        parser.value("name", f"The name of the {kind.name}.", metavar="name")
        return
    what = "accessor ID" if kind is TOKENS else "ID"
    parser.value("id", f"The {what} of the {kind.name}, or a unique prefix of it.", metavar="id")
    if kind is TOKENS:
        parser.value("accessor-id", "The same as -id.", metavar="id")
        parser.value("name", name_help or "The name of the token or grant, instead of its ID.", metavar="name")
    if kind.has_unique_name:
        parser.value("name", f"The name of the {kind.name}, instead of its ID.", metavar="name")


def key_of(options: Namespace, client: AccessObjects, kind: Kind, *, must_be_single: bool = False) -> str:
    """Returns the full ID of the object that the flags name, or the name of an auth method. For ``must_be_single``, see
    ``id_of_named``."""
    if kind.key == "Name":
        return required(options, "name")
    if text := options.id or getattr(options, "accessor_id", ""):
        return client.full_id(text)
    if kind is TOKENS and options.name:
        return id_of_named(client, options.name, must_be_single=must_be_single)
    if not kind.has_unique_name:
        raise BadRequest("Must specify the -id parameter", field="id")
    if not options.name:
        raise BadRequest("Must specify either the -id or -name parameters", field="id")
    return client.id_of(options.name)


def required(options: Namespace, name: str) -> str:
    value: str = getattr(options, name.replace("-", "_"))
    if not value:
        raise BadRequest(f"Missing required '-{name}' flag", field=name)
    return value


def show(options: Namespace, kind: Kind, item: Object) -> int:
    """Prints an object in the format that the flags select, and returns the exit code."""
    if options.format == "json":
        print_json(item)
    else:
        print_text(kind.text(item, is_detailed=getattr(options, "meta", False)))
    return exits.OK


def read(kind: Kind, arguments: Sequence[str]) -> int:
    """Runs the ``read`` command for a kind of object."""
    parser = new_parser(kind, "read", f"Shows one {kind.name}.")
    add_key_flags(parser, kind)
    add_output_flags(parser)
    options = parser.parse(arguments)
    client = objects(options, kind)
    return show(options, kind, client.read(key_of(options, client, kind)))


def delete(kind: Kind, arguments: Sequence[str]) -> int:
    """Runs the ``delete`` command for a kind of object."""
    parser = new_parser(kind, "delete", DELETION.get(kind, f"Deletes one {kind.name}."))
    add_key_flags(parser, kind)
    options = parser.parse(arguments)
    client = objects(options, kind)
    key = key_of(options, client, kind)
    client.delete(key)
    print_line(f'{kind.name.capitalize()} "{visible(key)}" deleted successfully')
    return exits.OK


def list_all(kind: Kind, arguments: Sequence[str]) -> int:
    """Runs the ``list`` command for a kind of object."""
    parser = new_parser(kind, "list", f"Lists all {kind.name}s." if kind is not POLICIES else "Lists all policies.")
    if kind is BINDING_RULES:
        parser.value("method", "List only the rules of this auth method.", metavar="name")
    add_output_flags(parser)
    options = parser.parse(arguments)
    query = {"authmethod": options.method} if getattr(options, "method", "") else {}
    found = objects(options, kind).all(query)
    if options.format == "json":
        print_json(found)
    else:
        print_text(kind.list_text(found, is_detailed=options.meta))
    return exits.OK
