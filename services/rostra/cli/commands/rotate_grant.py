"""``rostra rotate token NAME``: replaces the token of a grant.

The servers know which token replaces which, and return the new secret to a caller with acl:write. So an interrupted command needs no notes:
the next run finds both tokens, and continues.
"""

import shlex
from pathlib import Path
from typing import Final

from rostra.cli.acl.objects import COPIED_FIELDS, TOKENS, AccessObjects, Object
from rostra.cli.acl.token_file import TOKEN_LINE_PREFIX, TokenFile, require_token_file, token_file_lock
from rostra.cli.acl.token_names import NamedToken, find_named
from rostra.cli.acl.token_uses import dependents_of
from rostra.cli.flags import Namespace
from rostra.cli.http_api import Api, Refused
from rostra.cli.output import print_error, print_line
from rostra.common.text.durations import parse_duration
from rostra.errors import BadRequest, Conflict, Unsupported

HIDDEN_SECRET: Final = "<hidden>"  # noqa: S105 (what a caller without acl:write gets)
MAX_OVERLAP_S: Final = 365 * 86_400
TOO_OLD: Final = "Replacing a token requires rostra 0.13 or later on this agent and on all servers"


def rotate(name: str, options: Namespace) -> None:
    if not name:
        raise BadRequest("NAME must not be empty", field="NAME")
    if options.keep_old:
        raise BadRequest("Cannot use -keep-old with NAME: the old token is kept until -finish", field="keep-old")
    if options.finish and options.finish_in is not None:
        raise BadRequest("Cannot specify both -finish and -finish-in", field="finish-in")
    overlap_s = 0.0 if options.finish_in is None else _overlap_s(options.finish_in)
    api, path = Api(options), Path(options.file or f"{name}.env")
    tokens = AccessObjects(api, TOKENS)
    if options.finish:
        in_file = TokenFile(path).value(TOKEN_LINE_PREFIX) if path.is_file() else ""
        _finish(api, name, find_named(tokens, name, in_file), path, in_file)
        return
    if not path.exists():
        find_named(tokens, name)  # a mistyped name is the more likely cause
    require_token_file(path, is_given=bool(options.file))
    with token_file_lock(path.resolve()):
        new, old = _replace(tokens, name, TokenFile(path))
    print_line(f"Wrote the new token {new['AccessorID']} to {path}. It is a secret: deploy it to all that use the old one.")
    if overlap_s:
        old = _end_within(tokens, old, overlap_s)
    until = f" until {old['ExpirationTime'][:19].replace('T', ' ')} UTC" if old.get("ExpirationTime") else ""
    print_line(f"The old token {old['AccessorID']} still works{until}. To end it, run: rostra rotate token {shlex.quote(name)} -finish")
    if overlap_s and (at_risk := dependents_of(api, old["AccessorID"], is_local=old["Local"]).at_risk):
        print_error("\n".join(["Warning: these need the new token before then, or may need it:", *at_risk]))


def _overlap_s(text: str) -> float:
    try:
        if 1 <= (seconds := parse_duration(text)) <= MAX_OVERLAP_S:
            return seconds
    except ValueError:
        pass
    raise BadRequest("-finish-in: expected a duration from 1s to 8760h, such as 2h", field="finish-in")


def _end_within(tokens: AccessObjects, old: Object, overlap_s: float) -> Object:
    """Returns the old token with its expiration time. An earlier time stays, such as that of an interrupted run."""
    try:
        return tokens.update(old["AccessorID"], {**old, "ExpirationTime": "", "ExpirationTTL": round(overlap_s * 1e9)})
    except Refused as refused:
        if "Cannot postpone" not in refused.reason:
            raise
    print_error("Warning: the old token already expires before that time, and cannot be extended.")
    return old


def _replace(tokens: AccessObjects, name: str, file: TokenFile) -> tuple[Object, Object]:
    """Creates the new token unless it exists, and writes it to the file. Returns the new token and the old one."""
    in_file = file.value(TOKEN_LINE_PREFIX)
    new, old = find_named(tokens, name, in_file)
    if new.get("SecretID", HIDDEN_SECRET) == HIDDEN_SECRET:
        raise BadRequest("Replacing a token requires a token with acl:write, such as the management token", field="token")
    if in_file not in ("", new["SecretID"], old and old["SecretID"]):  # it may be the only copy of another token
        raise BadRequest(
            f"The token in {file.path} is not that of {name}: check the address, or specify another file with -file", field="file"
        )
    if old is None:
        new, old = _create_successor(tokens, new), new
    else:
        print_line(f"Continuing the replacement of the token of {name}.")
    file.rename_token(old["AccessorID"], new["AccessorID"])
    file.write(new["SecretID"], "")
    return new, old


def _create_successor(tokens: AccessObjects, old: Object) -> Object:
    try:
        new = tokens.create({"Replaces": old["AccessorID"], **{field: old[field] for field in COPIED_FIELDS if old.get(field)}})
    except Refused as refused:
        if 'unknown field "Replaces"' in refused.reason:
            raise Unsupported(TOO_OLD) from None
        if "command level" in refused.reason:
            raise Unsupported(f"{TOO_OLD}: {refused.reason}") from None
        raise
    if not new.get("Replaces"):  # an older server ignores the field
        tokens.delete(new["AccessorID"])
        raise Unsupported(TOO_OLD)
    return new


def _finish(api: Api, name: str, named: NamedToken, path: Path, in_file: str) -> None:
    """Deletes the old token, unless something is known to need it, or may need it."""
    if (old := named.old) is None:
        print_line(f"Nothing to finish: {name} has only one token, {named.current['AccessorID']}.")
        return
    if in_file == old.get("SecretID"):
        raise Conflict(f"Nothing was changed: {path} still has the old token. To write the new one, run this command without -finish")
    at_risk, kept, _ = dependents_of(api, old["AccessorID"], is_local=old["Local"])
    if at_risk:
        advice = (
            f"Deploy the new token, and run this command again. To end the old one anyway: rostra acl token delete -id {old['AccessorID']}"
        )
        raise Conflict("\n".join([f"Nothing was changed: the old token of {name} is still in use, or may be:", *at_risk, advice]))
    AccessObjects(api, TOKENS).delete(old["AccessorID"])
    print_line(f"Deleted the old token {old['AccessorID']}.")
    if kept:
        print_line("\n".join(["These were registered with it, and their agents keep them with the new token's permissions:", *kept]))
