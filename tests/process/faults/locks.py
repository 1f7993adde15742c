"""A program on a client's machine that wants a lock. Its sessions have no TTL, so only the health of the node can end them."""

import asyncio
import base64
import math
from collections.abc import Mapping
from typing import Final

from .agent import Agent
from .calls import Calls, Response
from .checks import SESSION_LIVES
from .history import History, Kind

KEPT: Final = "locks/kept"
HOLDS_S: Final[Mapping[str, float]] = {KEPT: math.inf, "locks/passed": 1.5}
"""For how long a holder keeps each lock."""
PAUSE_S: Final = 0.7


def holder_in(response: Response) -> tuple[str, str]:
    """The node and the session that hold a lock, from a read of its key; empty texts if it is free."""
    if not response.body or not response.body[0].get("Session"):
        return "", ""
    return base64.b64decode(response.body[0]["Value"]).decode(), response.body[0]["Session"]


class Contender:
    """Uses a new session for each turn, and records each response that shows it as the holder."""

    def __init__(self, calls: Calls, history: History, agent: Agent, lock: str) -> None:
        self._calls = calls
        self._history = history
        self._agent = agent
        self._lock = lock

    async def run(self) -> None:
        while True:
            await asyncio.sleep(PAUSE_S)
            created = await self._ask("PUT", "/v1/session/create", body={"LockDelay": "1ms"})
            if created.body and await self._take(session := created.body["ID"]):
                await self._hold(session)
                await self._ask("PUT", f"/v1/session/destroy/{session}")

    async def _take(self, session: str) -> bool:
        """Returns False if the session has ended first."""
        while True:
            began = self._history.now_s()
            response = await self._ask("PUT", f"/v1/kv/{self._lock}?acquire={session}", body=self._agent.name.encode())
            if response.body:
                self._calls.note(Kind.HOLD, self._agent, self._lock, began, session)
                return True
            if "invalid session" in response.problem.lower():
                return False
            node, holder = holder_in(await self._ask("GET", f"/v1/kv/{self._lock}"))
            if node == self._agent.name and holder != session:  # the end of an earlier session failed, or was rolled back
                await self._ask("PUT", f"/v1/session/destroy/{holder}")
            await asyncio.sleep(2 * PAUSE_S)

    async def _hold(self, session: str) -> None:
        until = self._history.now_s() + HOLDS_S[self._lock]
        while self._history.now_s() < until:
            await asyncio.sleep(PAUSE_S)
            began = self._history.now_s()
            response = await self._ask("GET", f"/v1/kv/{self._lock}")
            if holder_in(response)[1] == session:
                self._calls.note(Kind.HOLD, self._agent, self._lock, began, session)
            elif response.status in (200, 404):
                lives = (await self._ask("GET", f"/v1/session/info/{session}")).body
                self._calls.note(Kind.LOSS, self._agent, self._lock, began, session, problem=SESSION_LIVES if lives else "")
                return

    async def _ask(self, method: str, path: str, body: object = b"") -> Response:
        return await self._calls.ask(self._agent, method, path, body=body)
