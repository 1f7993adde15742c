"""The interface through which an election candidate reaches its key and its session."""

from typing import Protocol

from rostra.common.model.keys import KeyOperation, KeyValue
from rostra.common.model.sessions import Session


class ElectionAccess(Protocol):
    """The key of one ``Elect`` call. All methods act with the token of that call."""

    @property
    def record(self) -> KeyValue | None:
        """The latest known state of the key."""
        ...

    async def create_session(self, session: Session) -> Session:
        """Returns the new session with its ID and its node. Raises ``PermissionDenied`` if the token may not lock the key."""
        ...

    async def renew_session(self, session_id: str) -> Session:
        """Returns the renewed session. Afterwards ``record`` shows whether it still holds the lock. Raises ``NotFound``."""
        ...

    async def destroy_session(self, session_id: str) -> None: ...

    async def write(self, operation: KeyOperation) -> None:
        """Locks, unlocks or deletes the key. Afterwards ``record`` shows the write. Raises ``Conflict`` if the lock is not available."""
        ...

    async def wait_for_change(self, known: KeyValue | None, session: Session) -> None:
        """Returns when ``record`` may differ from ``known``. Raises ``PermissionDenied`` as soon as the token may no longer write the key
        or the session."""
        ...
