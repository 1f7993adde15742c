"""``rostra snapshot restore``: replaces the catalog by a backup of rostra or of Consul. A secure cluster keeps its current ACL records; to
*revive* one is to take it from the backup instead. The result's *findings* name the records that were skipped or changed, and ``unlisted``
counts further ones."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from http import HTTPStatus

import msgspec

from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api, Query, Refused
from rostra.cli.operations.snapshot_files import add_key_flag, snapshot_file
from rostra.cli.output import Progress, print_error, print_line
from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.records import KINDS, REVIVABLE, Restored, RestoreProgress
from rostra.common.model.access import BindingRule
from rostra.errors import BadRequest, Unavailable


class _Line(msgspec.Struct, rename="pascal"):
    """A line of the response. Exactly one field is set."""

    progress: RestoreProgress | None = None
    restored: Restored | None = None
    error: str = ""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot restore",
        """
        Replaces the whole catalog with a snapshot that rostra or Consul saved, atomically on every server. Anything not in the file is
        deleted. A corrupt file changes nothing. Records that are skipped or changed are listed on standard error. FILE may be - for
        standard input, an s3:// URL, or a directory or prefix, which selects its newest backup.

        A secure cluster keeps its members, invitations and management tokens, and the caller's token. Tokens that are added, removed
        or not restored are listed too. Its policies, roles, auth methods and binding rules are unchanged, unless you specify them:

            rostra snapshot restore -revive-policy config friday.snap
        """,
        arguments="FILE",
        arguments_max=1,
    )
    add_server_flags(parser)
    add_key_flag(parser)
    parser.switch("revive-tokens", "Restore the tokens that were deleted after the backup, except members and management tokens.")
    for kind, row in REVIVABLE.items():
        text = f"Restore this {KINDS[kind].singular} from the file; may be repeated."
        parser.values(row.flag, text, metavar="id" if kind is BindingRule else "name")
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("Missing FILE argument")
    named = {row.flag: names for row in REVIVABLE.values() if (names := getattr(options, row.flag.replace("-", "_")))}
    query = {"progress": "", **({"revive-tokens": ""} if options.revive_tokens else {}), **named}
    restored = _send(options, query)
    for each in restored.findings:
        print_error(str(each))
    if restored.unlisted:
        print_error(f"{restored.unlisted} more records are skipped or changed; rostra snapshot inspect lists more of them")
    for token in restored.tokens:
        print_error(str(token))
    if restored.unlisted_tokens:
        print_error(f"{restored.unlisted_tokens} more tokens were added, removed or not restored; the server's log lists more of them")
    for warning in restored.warnings:
        print_error(f"Warning: {warning}")
    if named and not restored.revived:
        raise Unavailable(f"The snapshot was restored, but the agent has ignored -{min(named)}. Use a rostra agent that supports this flag")
    for name in restored.revived:
        print_line(f"Revived {name}")
    print_line("Restored snapshot")


def _send(options: Namespace, query: Query) -> Restored:
    """Uploads the file, and returns the result of the restore. If the file was chosen from a directory, an error message names it."""
    name = options.arguments[0]
    try:
        with snapshot_file(name, "Sending", options.key_file) as source:
            name = source.name
            return _follow(Api(options).upload("/v1/snapshot", "restoring snapshot", source.parts, source.size, query))
    except BadSnapshot as error:
        if name == options.arguments[0] or name in str(error):
            raise
        raise BadRequest(f"{error}; read from {name}") from None
    except Refused as error:
        if name == options.arguments[0] or error.code != HTTPStatus.BAD_REQUEST:
            raise
        raise BadRequest(f"{error}; read from {name}") from None


def _follow(response: Iterable[bytes]) -> Restored:
    """Shows the progress, and returns the result. Consul sends an empty response."""
    with ExitStack() as stack:
        bar, done = None, 0
        for line in _lines(response):
            if line.error:
                raise Unavailable(f"Error restoring snapshot: {line.error}")
            if line.restored is not None:
                return line.restored
            if line.progress is not None:
                bar = bar or stack.enter_context(Progress("Restoring", line.progress.total_bytes))
                bar.advance(line.progress.done_bytes - done)
                done = line.progress.done_bytes
    if bar is not None:
        raise Unavailable("Error restoring snapshot: the answer ends before the result")
    return Restored(0)


def _lines(response: Iterable[bytes]) -> Iterator[_Line]:
    rest = b""
    for part in response:
        *lines, rest = (rest + part).split(b"\n")
        try:
            yield from (msgspec.json.decode(line, type=_Line) for line in lines)
        except msgspec.DecodeError:
            raise Unavailable("Error restoring snapshot: the response is not from a Consul-compatible HTTP API") from None
