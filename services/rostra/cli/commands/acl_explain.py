"""``rostra acl explain``: shows why a request is allowed or denied."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from rostra.cli import exits
from rostra.cli.acl.objects import TOKENS, AccessObjects
from rostra.cli.acl.token_names import id_of_named
from rostra.cli.flags import Parser, add_server_flags, key_value
from rostra.cli.http_api import Api
from rostra.cli.output import print_json, print_text
from rostra.errors import BadRequest, NotFound


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "acl explain",
        """
        Shows whether a token allows a request, and which policy and rule apply. The request itself is not sent. TOKEN is a secret
        ID; without it, the command's own token is used.

            rostra acl explain PUT /v1/kv/app/color

            rostra acl explain -token-of 5acc GET /v1/catalog/services

        The exit code is 0 if the request is allowed, and 2 if it is denied.
        """,
        arguments="[TOKEN] METHOD PATH",
    )
    add_server_flags(parser)
    parser.values(
        "name",
        "A resource name from the request body, such as service=web. Without it, the permission is checked for all names. May be repeated.",
        metavar="resource=name",
        convert=key_value,
    )
    parser.value("token-of", "The token to explain: its accessor ID, a unique prefix of that, or its name.", metavar="id")
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    if len(options.arguments) not in (2, 3):
        raise BadRequest(f"Error! Expected METHOD and PATH, or TOKEN, METHOD and PATH, got {len(options.arguments)} arguments")
    *secret, method, path = options.arguments
    if secret and options.token_of:
        raise BadRequest("Error! Cannot use both TOKEN and -token-of", field="token-of")
    api = Api(options)
    token = _accessor_id(AccessObjects(api, TOKENS), options.token_of) if options.token_of else "".join(secret)
    names = {"Names": dict(options.name)} if options.name else {}
    body = {"Token": token, "Method": method.upper(), "Path": path, **names}
    response = json.loads(api.request("PUT", "/v1/acl/explain", "explaining the request", body=json.dumps(body).encode()).body)
    if options.format == "json":
        print_json(response)
    else:
        print_text(_format_explanation(response, f"{method.upper()} {path}"))
    return exits.OK if response["Allowed"] else exits.DENIED


def _accessor_id(tokens: AccessObjects, text: str) -> str:
    try:
        return tokens.full_id(text)
    except NotFound as no_id:
        try:
            return id_of_named(tokens, text)
        except NotFound:
            raise NotFound(f"{no_id}, and none with that name") from None


def _format_explanation(response: Mapping[str, Any], request: str) -> str:
    outcome = "Allowed" if response["Allowed"] else "Denied"
    decisions = [_format_decision(decision, request_is_allowed=response["Allowed"]) for decision in response.get("Decisions") or ()]
    return f"{outcome}: {request}\n\n" + ("\n".join(decisions) or "It needs no right.\n")


def _format_decision(decision: Mapping[str, Any], *, request_is_allowed: bool) -> str:
    """Formats one authorization check: the required and the granted access, the deciding rule, and the consequence of a denial."""
    granted = {"": "nothing", "deny": "nothing"}.get(decision["Granted"], decision["Granted"])
    lines = [f"{_subject(decision)}: needs {decision['Access']}, has {granted}"]
    if decision.get("Rule"):
        line = f", line {decision['Line']}" if decision.get("Line") else ""
        lines.append(f"   policy {decision['Policy']}{line}: {decision['Rule']}")
    else:
        lines.append("   no rule is for it: the default policy decides")
    if request_is_allowed and not decision["Allowed"]:
        lines.append("   the answer lacks these entries" if decision.get("Hides") else "   not required: another permission is sufficient")
    return "\n".join(lines) + "\n"


def _subject(decision: Mapping[str, Any]) -> str:
    """Returns the resource of a check, such as ``key "app/x"``.

    The result is like ``every node`` if the request concerns all of them, or if the name is only in the request's body.
    """
    resource, name = decision["Resource"], decision.get("Name")
    if not decision.get("Prefix"):
        return f'{resource} "{name}"' if name else resource
    return f'every {resource} that begins with "{name}"' if name else f"every {resource}"
