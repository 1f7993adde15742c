"""``rostra login``: exchanges the credentials of another system for a token."""

import json
import os
from collections.abc import Sequence
from pathlib import Path

from rostra.cli.acl.common_commands import required
from rostra.cli.files import replacing
from rostra.cli.flags import Parser, add_server_flags, key_value
from rostra.cli.http_api import Api
from rostra.cli.output import print_error, reason_of
from rostra.common.text.text_files import decode
from rostra.errors import BadRequest
lazy from rostra.cli.acl.browser_login import log_in_with_browser


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "login",
        """
        Exchanges the credentials of another system, such as a JWT, for a new token, and writes its secret ID to a file. Pass this file to
        other commands with -token-file, and to "rostra logout" when the token is no longer needed.

            rostra login -method ci -bearer-token-file job.jwt -token-sink-file token

        With -type oidc, a user logs in with a browser. If the browser is on another machine, it is redirected to a URL that it cannot
        load: paste that URL into the terminal.

            rostra login -method company -type oidc -token-sink-file token
        """,
    )
    add_server_flags(parser)
    parser.value("bearer-token-file", "The file that contains the credentials.", metavar="path")
    parser.values("meta", "Metadata to store in the token's description; may be repeated.", metavar="key=value", convert=key_value)
    parser.value("method", "The auth method that verifies the credentials.", metavar="name")
    parser.value(
        "oidc-callback-listen-addr", "The callback address for the browser, with -type oidc.", default="localhost:8550", metavar="host:port"
    )
    parser.value("token-sink-file", "The file to write the new token's secret ID to. Only its owner can read it.", metavar="path")
    parser.value("type", "The type of the auth method; needed only for oidc.", metavar="type")
    options = parser.parse(arguments)
    for name in ("method", "token-sink-file"):
        required(options, name)
    if options.type == "oidc" and options.bearer_token_file:
        raise BadRequest("Cannot use '-bearer-token-file' with '-type=oidc'", field="bearer-token-file")
    credentials = "" if options.type == "oidc" else _credentials(required(options, "bearer-token-file"))
    # A login needs no token, and the file that it would be read from is often the one that this command creates.
    options.token = options.token_file = ""
    api = Api(options, {**os.environ, "CONSUL_HTTP_TOKEN": "", "CONSUL_HTTP_TOKEN_FILE": ""})
    with replacing(options.token_sink_file) as sink:  # opened first, so that no token is created that cannot be saved
        if credentials:
            body = {"AuthMethod": options.method, "BearerToken": credentials, "Meta": dict(options.meta)}
            response = api.request("POST", "/v1/acl/login", "logging in", body=json.dumps(body).encode())
        else:
            response = log_in_with_browser(api, options.method, options.oidc_callback_listen_addr, dict(options.meta))
        token = json.loads(response.body)
        sink.write(token["SecretID"].encode())
    if options.type == "oidc":
        until = f" until {token['ExpirationTime'][:19].replace('T', ' ')} UTC" if token.get("ExpirationTime") else ""
        print_error(f"Logged in as {token.get('Name') or token['AccessorID']}{until}. The token is in {options.token_sink_file}.")


def _credentials(path: str) -> str:
    try:
        text = decode(Path(path).read_bytes()).strip()
    except OSError as error:
        raise BadRequest(f"open {path}: {reason_of(error)}", field="bearer-token-file") from None
    except ValueError as error:
        raise BadRequest(f"{path}: {error}", field="bearer-token-file") from None
    if not text:
        raise BadRequest(f"No bearer token found in {path}", field="bearer-token-file")
    return text
