"""Reads and rewrites a shell script that exports a token, and looks up that token."""

import contextlib
import json
import os
import re
import shlex
import stat
from collections.abc import Generator
from pathlib import Path
from typing import Final

from rostra.cli.acl.objects import Object
from rostra.cli.files import write_atomically
from rostra.cli.flags import Namespace
from rostra.cli.http_api import FORBIDDEN, Api, Refused
from rostra.cli.output import print_error
from rostra.common.files.locks import Taken, lock_file
from rostra.errors import BadRequest, Conflict

TOKEN_LINE_PREFIX: Final = "export CONSUL_HTTP_TOKEN="  # noqa: S105 (the start of a line)
TO_CREATE: Final = "# rostra rotate token has yet to create this secret: "
TO_DELETE: Final = "# rostra rotate token has yet to delete the token with this accessor ID: "


def with_token(options: Namespace, secret: str) -> Api:
    """Returns a client for the same agent that uses only this token."""
    environ = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_HTTP_TOKEN")}
    return Api(Namespace(**{**vars(options), "token": secret, "token_file": ""}), environ)


def token_of(api: Api) -> Object | None:
    """Returns the record of the client's token, or None if it has no token or the cluster does not know it. Other failures raise an
    error."""
    if not api.has_token:
        return None
    try:
        token: Object = json.loads(api.request("GET", "/v1/acl/token/self", "reading the token").body)
    except Refused as refused:
        if refused.code == FORBIDDEN and "not found" in refused.reason:
            return None
        raise
    return token


def require_token_file(path: Path, *, is_given: bool) -> None:
    """Raises ``BadRequest`` unless a token can be written to the file. It may be missing only if the user has specified it."""
    if not is_given and not path.exists():
        raise BadRequest(f"There is no {path} in this directory: specify the file for the new token with -file", field="file")
    if path.exists() and not path.is_file():
        raise BadRequest(f"-file {path}: not a regular file, so the new token cannot be stored in it", field="file")


@contextlib.contextmanager
def token_file_lock(path: Path) -> Generator[None]:
    """Prevents concurrent changes of a token file. It locks a separate file, because the token file itself is replaced."""
    try:
        descriptor = lock_file(path.with_name(f".{path.name}.lock"))
    except Taken as taken:
        raise Conflict(f"The token in {path} is being replaced by {taken}: wait until it has finished") from None
    try:
        yield
    finally:
        os.close(descriptor)


class TokenFile:
    """A shell script that exports the token, such as ``admin.env``. Its other lines are preserved."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lines = path.read_text("utf-8-sig", errors="surrogateescape").splitlines() if path.exists() else []
        if any(line.strip() for line in self._lines) and not self.value(TOKEN_LINE_PREFIX):
            raise BadRequest(f"-file {path}: it has no line {TOKEN_LINE_PREFIX}SECRET", field="file")

    def value(self, prefix: str) -> str:
        """Returns the secret or ID in the last line that starts with this prefix, or an empty string if there is none."""
        found = (re.fullmatch(rf"""{re.escape(prefix)}(["']?)([!#-&(-~]+)\1\s*""", line) for line in reversed(self._lines))
        return next((each[2] for each in found if each), "")

    def rename_token(self, old_id: str, new_id: str) -> None:
        """Replaces an accessor ID in the comments, for the next ``write``."""
        self._lines = [line.replace(old_id, new_id) if line.startswith("#") else line for line in self._lines]

    def write(self, secret: str, comment: str) -> None:
        """Durably writes the token and an optional comment. The file keeps its owner, which may be the agent's user, and a group that
        may read it."""
        others = [line for line in self._lines if not line.startswith((TOKEN_LINE_PREFIX, TO_CREATE, TO_DELETE))]
        self._lines = [*others, TOKEN_LINE_PREFIX + shlex.quote(secret), *([comment] if comment else [])]
        target = self.path.resolve()
        before = target.stat() if target.exists() else None
        write_atomically(target, "".join(f"{line}\n" for line in self._lines).encode(errors="surrogateescape"))
        if before is not None:
            _restore_readers(target, before)


def _restore_readers(path: Path, before: os.stat_result) -> None:
    """Lets the owner and the group of the replaced file read the new one. If everybody could read it, only the owner now can."""
    if os.geteuid() == 0:
        os.chown(path, before.st_uid, before.st_gid)
    readers = before.st_mode & (stat.S_IRGRP | stat.S_IROTH)
    if readers == stat.S_IRGRP:
        with contextlib.suppress(PermissionError):  # the user is not in that group
            os.chown(path, -1, before.st_gid)
            path.chmod(0o640)
            return
    if readers:
        print_error(f"Warning: other users could read {path}. Now only its owner can.")
