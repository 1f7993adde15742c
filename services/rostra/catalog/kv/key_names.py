"""Guards against new key names with a ``..`` segment.

An HTTP client resolves such a name to a different key, so an operator who tried to delete it would delete the wrong one.
"""

import re
from collections.abc import Callable
from typing import Final

from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.errors import BadRequest

_PARENT: Final = re.compile(rb"(?:^|[/\\])(?:\.|%2[eE]){2}(?:\Z|[/\\?#])")
"""A double-dot segment, in each spelling of https://url.spec.whatwg.org/#double-dot-path-segment."""
_CREATING: Final = (KeyVerb.SET, KeyVerb.CAS, KeyVerb.LOCK)
_SHOWN_BYTES: Final = 200


def check_new_names(command: object, exists: Callable[[bytes], object]) -> None:
    """Raises ``BadRequest`` if the command would create a key with a ``..`` segment. Existing keys stay writable."""
    for operation in command.operations if isinstance(command, Transaction) else (command,):
        if not isinstance(operation, KeyOperation) or operation.verb not in _CREATING:
            continue
        if _PARENT.search(operation.key) and not exists(operation.key):
            name = operation.key[:_SHOWN_BYTES].decode(errors="replace")
            advice = "to allow it, set disable_kv_key_validation = true on the servers"
            raise BadRequest(f'invalid key name {name!r}: HTTP clients resolve a ".." segment to another key; {advice}', field="key")
