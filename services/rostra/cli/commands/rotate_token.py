"""``rostra rotate token``: replaces a management token, and updates the secret in its file. With a NAME, ``rotate_grant`` does the work.

The file always contains a working token. A comment in it records the next step, so the same command can finish after a crash:

1. Write the new secret to the file as a comment.
2. Create the token.
3. Make it the file's token, and write the old accessor ID as a comment.
4. Delete the old token.
5. Remove the comment.
"""

import shlex
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rostra.cli.acl.objects import COPIED_FIELDS, TOKENS, AccessObjects, Object
from rostra.cli.acl.token_file import (
    TO_CREATE,
    TO_DELETE,
    TOKEN_LINE_PREFIX,
    TokenFile,
    require_token_file,
    token_file_lock,
    token_of,
    with_token,
)
from rostra.cli.commands import rotate_grant
from rostra.cli.flags import Namespace, Parser, add_http_flags
from rostra.cli.http_api import Api
from rostra.cli.output import print_line
from rostra.errors import BadRequest, Conflict

MANAGEMENT_POLICY: Final = "00000000-0000-0000-0000-000000000001"
CONFIGURED_DESCRIPTION: Final = "Master Token"
"""The description of a token that the leader has created from its configuration."""
DEFAULT_FILE: Final = "admin.env"


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "rotate token",
        """
        Creates a token with the same permissions as that of the grant NAME, and writes its secret into NAME.env. The old token works until
        you end it. Instances that were registered with it stay registered.

            rostra rotate token orders

            rostra rotate token orders -finish

        Without NAME, replaces the management token in use, and deletes the old one. Load the file again afterwards, and replace its copies.

            . admin.env && rostra rotate token && . admin.env

        The file always contains a valid token. If the command is interrupted, run it again.
        """,
        arguments="[NAME]",
        arguments_max=1,
    )
    add_http_flags(parser)
    parser.value("file", f"The token file, created if missing. Defaults to NAME.env, or {DEFAULT_FILE}.", metavar="path")
    parser.switch("finish", "With NAME: delete the old token, unless an instance or a session still needs it.")
    parser.value(
        "finish-in", "With NAME: let the old token expire after this time, even if it is still in use.", metavar="duration", default=None
    )
    parser.switch("keep-old", "Without NAME: keep the old token for applications that still use it.")
    options = parser.parse(arguments)
    if options.arguments:
        rotate_grant.rotate(options.arguments[0], options)
        return
    if options.finish or options.finish_in is not None:
        raise BadRequest("-finish and -finish-in require the NAME of a grant", field="NAME")
    path = Path(options.file or DEFAULT_FILE)
    require_token_file(path, is_given=bool(options.file))
    with token_file_lock(path.resolve()):
        file = TokenFile(path)
        if not file.value(TO_DELETE):
            _create(options, file)
        _delete(options, file)
    print_line(f"Done. Load the new token: . {shlex.quote(str(path.absolute()))}")


def _create(options: Namespace, file: TokenFile) -> None:
    """Performs steps 1 to 3. Skips the first two if an interrupted run has already created the token."""
    secret = file.value(TO_CREATE)
    new = token_of(with_token(options, secret)) if secret else None
    old = token_of(with_token(options, file.value(TOKEN_LINE_PREFIX))) if new else _current_token(options, file)
    if new is None:
        assert old is not None
        secret = secret or str(uuid.uuid4())
        file.write(old["SecretID"], TO_CREATE + secret)
        print_line(f"Stored the new secret in {file.path}")
        token_request = {
            "SecretID": secret,
            **{field: old[field] for field in COPIED_FIELDS if old.get(field) and old[field] != CONFIGURED_DESCRIPTION},
        }
        new = AccessObjects(with_token(options, old["SecretID"]), TOKENS).create(token_request)
    print_line(f"Created the token {new['AccessorID']}")
    file.write(secret, TO_DELETE + old["AccessorID"] if old else "")


def _current_token(options: Namespace, file: TokenFile) -> Object:
    """Returns the token to replace. If the shell still has one that an earlier run deleted, returns the file's token instead."""
    in_use = token_of(Api(options))
    in_file = token_of(with_token(options, file.value(TOKEN_LINE_PREFIX)))
    if file.value(TOKEN_LINE_PREFIX) and in_file is None:  # it may be the only copy of another cluster's token
        raise BadRequest(f"This cluster does not know the token in {file.path}: check the address, or specify another file", field="file")
    if in_use and in_file and in_use["AccessorID"] != in_file["AccessorID"]:
        raise BadRequest(f"The token in use is not the one in {file.path}: load that file, or specify another with -file", field="file")
    token = in_use or in_file
    if token is None:
        raise BadRequest("A valid management token for this cluster is required: use -token or CONSUL_HTTP_TOKEN", field="token")
    if all(link["ID"] != MANAGEMENT_POLICY for link in token.get("Policies") or ()):
        raise BadRequest(f"The token {token['AccessorID']} is no management token: it lacks the policy global-management")
    if replaced := token.get("Replaces"):  # the new token would lack this link, so -finish could no longer end the replaced one
        valid = AccessObjects(with_token(options, token["SecretID"]), TOKENS).all()
        if any(each["AccessorID"] == replaced for each in valid):
            raise Conflict(f"This token replaces one that is still valid. First end that: rostra acl token delete -id {replaced}")
    return token


def _delete(options: Namespace, file: TokenFile) -> None:
    """Performs steps 4 and 5."""
    secret, old = file.value(TOKEN_LINE_PREFIX), file.value(TO_DELETE)
    if old and options.keep_old:
        print_line(f"The old token still works. When it is no longer in use, run: rostra acl token delete -id {old}")
    elif old:
        tokens = AccessObjects(with_token(options, secret), TOKENS)
        if any(each["AccessorID"] == old for each in tokens.all({"policy": MANAGEMENT_POLICY})):
            tokens.delete(old)
        print_line(f"Deleted the old token {old}")
    file.write(secret, "")
