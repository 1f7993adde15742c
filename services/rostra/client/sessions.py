"""Creates, renews and destroys sessions, which hold locks. Users of ``client.lock`` do not need this module, because a lock manages its own
session."""

import json
from collections.abc import Mapping

from rostra.client.arguments import checked
from rostra.client.http import Http, path_of
from rostra.client.values import duration


async def create_session(http: Http, body: Mapping[str, object], timeout: float | None = None) -> str:
    """Returns the ID of a new session with these fields."""
    response = await http.request("PUT", path_of("session", "create"), body=json.dumps(body).encode(), timeout=timeout)
    return response.parsed(lambda session: str(session["ID"]))


class Sessions:
    """``client.sessions``."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @checked
    async def create(self, name: str = "", *, ttl: float = 15.0, lock_delay: float = 15.0, timeout: float | None = None) -> str:
        """Creates a session on the agent's node, and returns its ID. The session is invalidated with the node, or between one and two times
        the ``ttl`` (10 s to 24 h) after it was last renewed. Its locks become available after ``lock_delay``."""
        body = {"Name": name, "TTL": duration(ttl), "LockDelay": duration(lock_delay)}
        return await create_session(self._http, body, timeout)

    @checked
    async def renew(self, session_id: str, *, timeout: float | None = None) -> None:
        """Renews the session. Raises ``NotFound`` if it no longer exists."""
        await self._http.request("PUT", path_of("session", "renew", session_id), timeout=timeout)

    @checked
    async def end(self, session_id: str, *, timeout: float | None = None) -> None:
        """Destroys the session and releases its locks."""
        await self._http.request("PUT", path_of("session", "destroy", session_id), timeout=timeout)
