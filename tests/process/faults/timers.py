"""Programs that depend on time: a lock with a delay, a session that is renewed, and tokens that end at a date. Their sessions belong to a
node without an agent, so the health of no machine ends them."""

import asyncio
import itertools
import math
import time
from collections.abc import Callable, Sequence
from typing import Final

from ..harness.http import Json
from . import access
from .agent import Agent
from .calls import Calls, Response
from .checks import ENDED, LOCK_DELAY_S, SESSION_TTL_S
from .history import History, Kind, Term

PAUSE_S: Final = 0.4
PATIENCE_S: Final = 2.0
"""After this time, a program asks another agent."""
TOKEN_LIFE_S: Final = 63
"""The servers demand a minute."""
NEW_TOKEN_S: Final = 10.0


class Timers:
    """``choose`` returns the agent for the next request."""

    def __init__(self, calls: Calls, history: History, choose: Callable[[], Agent]) -> None:
        self._calls = calls
        self._history = history
        self._choose = choose
        self.delayed_since_s = math.inf
        """When the lock delay began that a program now waits for."""

    async def pass_locks(self) -> None:
        """Ends the session that holds a lock, and takes the lock with another one as soon as that is allowed."""
        for number in itertools.count():
            key, rollbacks = f"locks/delayed/{number}", len(self._history.rollbacks)
            first = await self._new_session(LockDelay=f"{LOCK_DELAY_S}s")
            if not (await self._put(f"/v1/kv/{key}?acquire={first}")).body:
                continue
            second, began = await self._new_session(), self._history.now_s()
            if (await self._put(f"/v1/session/destroy/{first}")).problem:
                continue
            self.delayed_since_s = began
            while len(self._history.rollbacks) == rollbacks:  # a rollback may bring the first session back, or take the second
                agent = self._choose()
                response = await self._calls.ask(agent, "PUT", f"/v1/kv/{key}?acquire={second}", within_s=PATIENCE_S)
                if response.body:
                    self._calls.note(Kind.DELAY, agent, key, began, second)
                if response.body or "invalid session" in response.problem.lower():
                    break
                await asyncio.sleep(PAUSE_S)
            self.delayed_since_s = math.inf
            await self._put(f"/v1/session/destroy/{second}")

    async def renew_a_session(self, agents: Sequence[Agent]) -> None:
        """Asks the agents in turn. A random choice can miss all that reach the leader, and then the session is right to end."""
        turns = itertools.cycle(agents)
        while True:
            began = self._history.now_s()
            session, has_ended = await self._new_session(TTL=f"{SESSION_TTL_S}s"), False
            self._calls.note(Kind.RENEWAL, self._choose(), session, began, "")
            while not has_ended:
                await asyncio.sleep(1.0)
                agent, began = next(turns), self._history.now_s()
                response = await self._calls.ask(agent, "PUT", f"/v1/session/renew/{session}", within_s=PATIENCE_S)
                has_ended = response.status == 404
                self._calls.note(Kind.RENEWAL, agent, session, began, ENDED * has_ended, problem="" if has_ended else response.problem)

    async def use_dated_tokens(self) -> None:
        """The test names the date, so it is right whatever the clock of the leader says. Each token is used until after its date."""
        for number in itertools.count():
            name, began = f"dated-{number}", self._history.now_s()
            date = int(time.time()) + TOKEN_LIFE_S
            term = Term(began, began + date - time.time())
            body = access.token(name) | {"ExpirationTime": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(date))}
            if not (await self._put("/v1/acl/token", body, "operator")).problem:
                self._history.terms[name] = term
            while (now := self._history.now_s()) < began + NEW_TOKEN_S:
                for token in [token for token, term in self._history.terms.items() if now < term.ends_s + NEW_TOKEN_S]:
                    await self._calls.use(self._choose(), token, f"/v1/health/service/{access.SERVICE}", within_s=PATIENCE_S)
                await asyncio.sleep(2.0)

    async def _new_session(self, **fields: str) -> str:
        while not (response := await self._put("/v1/session/create", {"Node": access.PROGRAMS, "Checks": [], **fields})).body:
            pass
        return str(response.body["ID"])

    async def _put(self, path: str, body: Json = b"", token: str = "load") -> Response:
        response = await self._calls.ask(self._choose(), "PUT", path, token, body, within_s=PATIENCE_S)
        if not response.body:
            await asyncio.sleep(PAUSE_S)
        return response
