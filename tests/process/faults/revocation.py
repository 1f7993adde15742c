"""The scene in which tokens lose their permissions while a follower lags, and then write through every agent and replica."""

import asyncio
import uuid
from contextlib import contextmanager
from functools import partial

from tests.support.pressure import stretched

from . import access
from .calls import AFTER_FAILURE_S
from .comparison import AFTER_SPLIT_LIMIT_S, LIMIT_S
from .history import Kind
from .machine import hosts_of

IN_FLIGHT_S = 1.0
"""The fault lasts this long after the writes were sent, so that they reach the follower while it lags."""


class Revocations:
    def __init__(self, fleet, history, calls, comparison):
        self._fleet = fleet
        self._history = history
        self._calls = calls
        self._comparison = comparison

    async def play(self, strike):
        fleet = self._fleet
        if not fleet.has_acl:
            return
        processes = [()] if fleet.mode.processes == 1 else [("consensus",), ("catalog",)]
        for frozen in (*processes, None):
            leader = await self._calls.leader_at(fleet.clients[0], fleet.servers) or strike.cast.leader
            (follower,) = strike.hit([strike.rng.choice([server for server in fleet.servers if server is not leader])])
            await self._revoke_during(self._partitioned(follower) if frozen is None else follower.paused(*frozen), leader)
            await self._comparison.until_true(AFTER_SPLIT_LIMIT_S)

    @contextmanager
    def _partitioned(self, follower):
        """Client agents and replicas still reach it."""
        others = [each for each in (*self._fleet.servers, *self._fleet.etcd.members) if each is not follower]
        self._fleet.lan.partition(hosts_of([follower]), hosts_of(others))
        yield
        self._fleet.lan.repair_all()

    async def _revoke_during(self, fault, leader):
        operate = partial(self._insist, leader)
        deleted, demoted = tokens = [f"{kind}-{uuid.uuid4()}" for kind in ("deleted", "demoted")]
        senders = [(agent, token) for agent in self._fleet.serving for token in tokens]
        for token in tokens:
            await operate("PUT", "/v1/acl/token", body=access.token(token))
        await asyncio.gather(*(self._insist(agent, "PUT", f"/v1/kv/revoked/{token}/before", token) for agent, token in senders))
        with fault:
            for token, method, body in ((deleted, "DELETE", b""), (demoted, "PUT", {"Policies": []})):
                began_s = self._history.now_s()
                await operate(method, f"/v1/acl/token/{access.accessor_of(token)}", body=body)
                self._calls.note(Kind.REVOCATION, leader, token, began_s, "")
            sent_s = self._history.now_s()
            writes = asyncio.gather(
                *(self._calls.ask(agent, "PUT", f"/v1/kv/revoked/{token}/{agent.name}", token) for agent, token in senders)
            )
            await asyncio.wait([writes], timeout=IN_FLIGHT_S)
        responses = await writes
        stored = await operate("GET", "/v1/kv/revoked/?keys&consistent")
        for (agent, token), response in zip(senders, responses, strict=True):
            is_applied = not response.problem or f"revoked/{token}/{agent.name}" in stored
            self._calls.note(Kind.ATTEMPT, agent, token, sent_s, "applied" if is_applied else "")

    async def _insist(self, agent, method, path, token="operator", body=b""):
        deadline_s = self._history.now_s() + stretched(LIMIT_S)
        while (response := await self._calls.ask(agent, method, path, token, body)).problem:
            if (method, response.status) == ("DELETE", 404) or "already in use" in response.problem:  # an earlier attempt was applied
                break
            assert self._history.now_s() < deadline_s, f"{method} {path} at {agent.name}: {response.problem}"
            await asyncio.sleep(AFTER_FAILURE_S)
        return response.body
