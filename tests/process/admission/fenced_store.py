"""A resource that is protected by fencing tokens."""

import time

from rostra.client.sync import Client
from tests.process.harness.machines import Machine


class Store:
    """Refuses a token that is not above all earlier ones of its kind."""

    def __init__(self) -> None:
        self.highest: dict[str, int] = {}

    def write(self, kind: str, token: int) -> None:
        assert self.highest.get(kind, 0) < token < 2**53, f"{kind}: refused"
        self.highest[kind] = token

    def is_written_by_holder(self, agent: Machine, key: str, secret: str = "") -> None:
        """A program takes the lock, and writes with both kinds of token. ``LockIndex`` needs a key that is not deleted."""
        with Client(agent.api.address, token=secret) as client, client.lock(key, lock_delay=0) as lock:
            self.write(f"fence of {key}", lock.fence)
            path, session = f"/v1/kv/leader-of-{key}", agent.api.get(f"/v1/kv/{key}").json()[0]["Session"]
            assert agent.api.put(f"{path}?acquire={session}").json()
            self.write(f"LockIndex of {key}", agent.api.get(path).json()[0]["LockIndex"])
            assert agent.api.put(f"{path}?release={session}").json()

    def is_written_by_many(self, agent: Machine, secret: str = "", for_s: float = 0) -> None:
        """The backup has the key ``saved``, and lacks ``newer``."""
        until, turns = time.monotonic() + for_s, 0
        while turns < 5 or time.monotonic() < until:
            turns += 1
            for key in ("saved", "newer"):
                self.is_written_by_holder(agent, key, secret)

    def accepts_next_holders(self, agent: Machine, secret: str = "") -> None:
        for key in ("saved", "newer") * 2:
            self.is_written_by_holder(agent, key, secret)
