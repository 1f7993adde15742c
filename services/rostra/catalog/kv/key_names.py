"""Guards against new key names with a ``..`` segment.

An HTTP client resolves such a name to a different key, so an operator who tried to delete it would delete the wrong one.
"""

import logging
import re
from collections.abc import Callable
from typing import Final

from rostra.common.model.keys import KeyOperation, KeyVerb, Transaction
from rostra.errors import BadRequest

log = logging.getLogger("rostra.catalog")

SETTING: Final = "disable_kv_key_validation = false"
_PARENT: Final = re.compile(rb"(?:^|[/\\])(?:\.|%2[eE]){2}(?:\Z|[/\\?#])")
"""A double-dot segment, in each spelling of https://url.spec.whatwg.org/#double-dot-path-segment."""
_CREATING: Final = (KeyVerb.SET, KeyVerb.CAS, KeyVerb.LOCK)
_SHOWN_BYTES: Final = 200


def check_new_names(command: object, exists: Callable[[bytes], object], *, refuses: bool) -> None:
    """Checks whether the command would create a key with a ``..`` segment. Existing keys stay writable.

    Raises ``BadRequest`` if ``refuses`` is set, and otherwise logs a warning.
    """
    for operation in command.operations if isinstance(command, Transaction) else (command,):
        if not isinstance(operation, KeyOperation) or operation.verb not in _CREATING:
            continue
        if _PARENT.search(operation.key) and not exists(operation.key):
            name = operation.key[:_SHOWN_BYTES].decode(errors="replace")
            if refuses:
                raise BadRequest(f'invalid key name {name!r}: a ".." segment is not allowed with {SETTING}', field="key")
            log.warning("a new key has a .. segment, which HTTP clients resolve", extra={"key": name, "advice": f"set {SETTING}"})
            return
