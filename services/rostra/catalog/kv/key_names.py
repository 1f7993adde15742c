"""Guards against key names that could be mistaken for another key.

An HTTP client resolves a name with a ``..`` segment to a different key, so an operator who tried to delete it would delete the wrong one.
An HTTP read of a missing ``a//b`` returns ``a/b``, so a write to that name would miss the key that its caller has read.
"""

import re
from collections.abc import Callable
from typing import Final

from rostra.catalog.store.key_store import KeyStore
from rostra.catalog.store.visibility import sees_key
from rostra.common.access.caller import Caller
from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction, normalized_key
from rostra.errors import BadRequest

_PARENT: Final = re.compile(rb"(?:^|[/\\])(?:\.|%2[eE]){2}(?:\Z|[/\\?#])")
"""A double-dot segment, in each spelling of https://url.spec.whatwg.org/#double-dot-path-segment."""
_CREATING: Final = (KeyVerb.SET, KeyVerb.CAS, KeyVerb.LOCK)
_SHOWN_BYTES: Final = 200
_MAX_SCANNED: Final = 1024
"""How many keys under a normalized prefix are searched for one that the caller may read."""


def check_new_names(command: object, exists: Callable[[bytes], object]) -> None:
    """Raises ``BadRequest`` if the command would create a key with a ``..`` segment. Existing keys stay writable."""
    for operation in command.operations if isinstance(command, Transaction) else (command,):
        if not isinstance(operation, KeyOperation) or operation.verb not in _CREATING:
            continue
        if _PARENT.search(operation.key) and not exists(operation.key):
            name = operation.key[:_SHOWN_BYTES].decode(errors="replace")
            advice = "to allow it, set disable_kv_key_validation = true on the servers"
            raise BadRequest(f'invalid key name {name!r}: HTTP clients resolve a ".." segment to another key; {advice}', field="key")


def refuse_aliases(command: object, keys: KeyStore, caller: Callable[[], Caller | None]) -> None:
    """Raises ``BadRequest`` if the command writes a name or prefix that has no key, while its normalized form has one.

    Only keys that the caller may read count, because the error reveals that they exist.
    """
    for operation in command.operations if isinstance(command, Transaction) else (command,):
        if not isinstance(operation, KeyOperation) or (normalized := normalized_key(operation.key)) == operation.key:
            continue
        if operation.verb is KeyVerb.DELETE_TREE:
            meant = [] if keys.first_below(operation.key, 1) else [each.key for each in keys.first_below(normalized, _MAX_SCANNED)]
        else:
            meant = [normalized] if operation.verb.writes and operation.key not in keys and normalized in keys else []
        if meant and (reader := caller()) is not None and any(sees_key(reader, key) for key in meant):
            given, existing = (name[:_SHOWN_BYTES].decode(errors="replace") for name in (operation.key, normalized))
            kind = "prefix" if operation.verb is KeyVerb.DELETE_TREE else "key"
            raise BadRequest(f"the {kind} {given!r} does not exist, but {existing!r} does: use that name", field="key")
