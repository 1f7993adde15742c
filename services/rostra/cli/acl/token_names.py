"""Finds a token by its name, such as that of a grant. Names are not unique: during a replacement, two tokens have the same one."""

from collections.abc import Sequence
from typing import NamedTuple
lazy import shlex

from rostra.cli.acl.objects import AccessObjects, Object
from rostra.cli.output import print_error, visible
from rostra.errors import BadRequest, NotFound

MAX_LISTED = 10


class NamedToken(NamedTuple):
    """The token with a name. ``old`` is the one that it replaces, as long as that is valid."""

    current: Object
    old: Object | None


def find_named(tokens: AccessObjects, name: str, preferred_secret: str = "") -> NamedToken:
    """Returns the token with this name. If unrelated tokens share the name, ``preferred_secret`` may select one of them."""
    by_id = {each["AccessorID"]: each for each in tokens.all(doing="determining token ID")}
    replaced = {each.get("Replaces") for each in by_id.values() if each.get("Name") == name}
    found = [
        NamedToken(each, by_id.get(each.get("Replaces"))) for key, each in by_id.items() if each.get("Name") == name and key not in replaced
    ]
    if not found:
        raise NotFound(f'No token has the name "{visible(name)}". To see all tokens, run: rostra acl token list')
    preferred = [each for each in found if any(token and token.get("SecretID") == preferred_secret for token in each)]
    if len(preferred or found) > 1:
        raise _ambiguous(name, [(each.current, f"created {each.current['CreateTime'][:19]}Z") for each in found])
    return (preferred or found)[0]


def id_of_named(tokens: AccessObjects, name: str, *, must_be_single: bool = False) -> str:
    """Returns the accessor ID of the token with this name. During a replacement that is the new one, unless ``must_be_single`` is set."""
    current, old = find_named(tokens, name)
    if old is not None and must_be_single:
        finish = f"the old token; to end it: rostra rotate token {shlex.quote(visible(name))} -finish"
        raise _ambiguous(name, [(old, finish), (current, "the new token")])
    if old is not None:
        print_error(f'Using the new token of "{visible(name)}". The old one, {old["AccessorID"]}, is still valid.')
    return str(current["AccessorID"])


def _ambiguous(name: str, tokens: Sequence[tuple[Object, str]]) -> BadRequest:
    lines = [f"  {token['AccessorID']}  {note}" for token, note in tokens[:MAX_LISTED]]
    return BadRequest("\n".join([f'{len(tokens)} tokens have the name "{visible(name)}". Specify one by its ID:', *lines]), field="name")
