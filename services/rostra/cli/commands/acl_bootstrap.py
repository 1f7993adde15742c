"""``rostra acl bootstrap``: creates the initial management token."""

import json
import os
from collections.abc import Sequence

from rostra.cli.acl.common_commands import show
from rostra.cli.acl.objects import TOKENS
from rostra.cli.files import text_of
from rostra.cli.flags import Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.common.model.access_rules import is_uuid
from rostra.errors import BadRequest, Unsupported


def run(arguments: Sequence[str]) -> int:
    parser = Parser(
        "acl bootstrap",
        """
        Creates the initial management token, which has full permissions. This works only once. Keep the secret ID in a safe place: the
        other "rostra acl" commands need it, as CONSUL_HTTP_TOKEN or with -token.

        FILE contains the secret ID to use, a UUID; "-" reads it from standard input. Without FILE, a random one is generated.
        """,
        arguments="[FILE]",
        arguments_max=1,
    )
    add_server_flags(parser)
    parser.value("format", "json: print the API response, for scripts.", default="pretty", metavar="format", choices=("pretty", "json"))
    options = parser.parse(arguments)
    secret = _read_secret(options.arguments[0]) if options.arguments else ""
    body = json.dumps({"BootstrapSecret": secret}).encode() if secret else None
    token = json.loads(Api(options).request("PUT", "/v1/acl/bootstrap", "Failed ACL bootstrapping", body=body).body)
    code = show(options, TOKENS, token)
    if secret and token.get("SecretID") != secret:
        raise Unsupported(
            "The agent ignored the given secret, and may be too old to support it. Bootstrap cannot be repeated: "
            "save the generated secret ID shown above"
        )
    return code


def _read_secret(path: str) -> str:
    """Returns the secret from a file or from standard input. Error messages never include it."""
    if is_uuid(path) and not os.path.exists(path):
        raise BadRequest('Error loading the secret: the argument must be a file that contains it, or "-"', field="FILE")
    secret = text_of(path if path == "-" else f"@{path}", "the secret").strip()
    if not is_uuid(secret):
        raise BadRequest(f"Error loading the secret: the input {'is not a UUID' if secret else 'is empty'}", field="FILE")
    return secret
