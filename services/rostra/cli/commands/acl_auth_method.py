"""``rostra acl auth-method``: manages auth methods, which define the external credentials that ``rostra login`` accepts."""

from collections.abc import Sequence
from functools import partial

from rostra.cli.acl import common_commands
from rostra.cli.acl.common_commands import add_key_flags, add_output_flags, key_of, new_parser, required, show
from rostra.cli.acl.objects import AUTH_METHODS, Object, objects
from rostra.cli.files import json_of, text_of
from rostra.cli.flags import Namespace, Parser
from rostra.errors import BadRequest
lazy from rostra.common.text.durations import format_duration

run_read = partial(common_commands.read, AUTH_METHODS)
run_delete = partial(common_commands.delete, AUTH_METHODS)
run_list = partial(common_commands.list_all, AUTH_METHODS)

KUBERNETES = {"kubernetes-host": "Host", "kubernetes-ca-cert": "CACert", "kubernetes-service-account-jwt": "ServiceAccountJWT"}
"""Maps flags to the fields of ``Config``, for methods of the type ``kubernetes``."""


def run_create(arguments: Sequence[str]) -> int:
    parser = new_parser(
        AUTH_METHODS,
        "create",
        """
        Creates an auth method, which verifies credentials from another system so that "rostra login" can exchange them for tokens.

            rostra acl auth-method create -name ci -type jwt -max-token-ttl 1h -config @ci.json
        """,
    )
    parser.value("name", "The name of the auth method.", metavar="name")
    parser.value("type", "The type: jwt, kubernetes or oidc.", metavar="type")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    method: Object = {"Name": required(options, "name"), "Type": required(options, "type"), **_fields(options)}
    given = _kubernetes(options)
    if given and options.config:
        raise BadRequest("Cannot use command line arguments with '-config' flags", field="config")
    if method["Type"] == "kubernetes" and not options.config:
        for flag in KUBERNETES:
            required(options, flag)
        method["Config"] = given
    return show(options, AUTH_METHODS, objects(options, AUTH_METHODS).create(method))


def run_update(arguments: Sequence[str]) -> int:
    parser = new_parser(
        AUTH_METHODS, "update", "Updates an auth method. Omitted fields are unchanged. -config replaces the entire configuration."
    )
    add_key_flags(parser, AUTH_METHODS)
    parser.switch("no-merge", "Replace the whole auth method: omitted fields are cleared.")
    _add_content_flags(parser)
    options = parser.parse(arguments)
    client = objects(options, AUTH_METHODS)
    key = key_of(options, client, AUTH_METHODS)
    current = client.read(key)
    method: Object = {"Name": key, "Type": current["Type"]} if options.no_merge else current
    method |= _fields(options)
    if method["Type"] == "kubernetes" and (given := _kubernetes(options)):
        method["Config"] = {**(method.get("Config") or {}), **given}
    return show(options, AUTH_METHODS, client.update(key, method))


def _add_content_flags(parser: Parser) -> None:
    parser.value("config", "How credentials are verified, in JSON; @FILE reads it from a file, - from standard input.", metavar="json")
    parser.value("description", "A description of the auth method.", metavar="text")
    parser.value("display-name", "The display name for the console.", metavar="name")
    parser.duration("max-token-ttl", "Token lifetime, 1m to 24h. Default: until logout, or 8h for the type oidc.")
    parser.value(
        "token-locality",
        "local: tokens are valid only in this datacenter; global: in all datacenters.",
        metavar="locality",
        choices=("local", "global"),
    )
    parser.value("token-name-format", "The name format for new tokens, such as '${auth_method_name}-${value.user}'.", metavar="text")
    parser.value("kubernetes-host", "The address of the Kubernetes API, for the type kubernetes.", metavar="address")
    parser.value("kubernetes-ca-cert", "The CA certificate of the Kubernetes API, in PEM; @FILE reads it from a file.", metavar="pem")
    parser.value("kubernetes-service-account-jwt", "The service account token that is used to review other tokens.", metavar="jwt")
    add_output_flags(parser)


def _fields(options: Namespace) -> Object:
    """Returns the API fields that the flags set."""
    texts = {"Description": options.description, "DisplayName": options.display_name, "TokenLocality": options.token_locality}
    texts["TokenNameFormat"] = options.token_name_format
    given: Object = {field: text for field, text in texts.items() if text}
    if options.max_token_ttl:
        given["MaxTokenTTL"] = format_duration(options.max_token_ttl)
    if options.config:
        given["Config"] = _config(options.config)
    return given


def _config(argument: str) -> Object:
    try:
        config = json_of(text_of(argument, "config"))
    except ValueError as error:
        raise BadRequest(f"Error parsing JSON configuration file: {error}", field="config") from None
    if not isinstance(config, dict):
        raise BadRequest("Error parsing JSON configuration file: it must be an object", field="config")
    return config


def _kubernetes(options: Namespace) -> Object:
    given = {field: getattr(options, flag.replace("-", "_")) for flag, field in KUBERNETES.items()}
    if given["CACert"]:
        given["CACert"] = text_of(given["CACert"], "kubernetes-ca-cert")
    return {field: value for field, value in given.items() if value}
