"""Writes and reads keys of a cluster on etcd."""

import httpx

from tests.support.pressure import stretched
from tests.support.waiting import eventually

from ..harness.http import PLAIN
from ..harness.machines import Machine

VALUE_BYTES = 200_000


def put(server: Machine, key: str, value: bytes = b"") -> str:
    return httpx.put(f"http://{server.http}/v1/kv/{key}", content=value, timeout=stretched(15.0), **PLAIN).text.strip()


def store(server: Machine, key: str, value: bytes = b"") -> None:
    """Bears the time in which a loaded machine keeps etcd from answering."""

    def attempt() -> bool:
        assert (response := put(server, key, value)) == "true", response
        return True

    eventually(attempt, 20, f"{key} is written")


def has(server: Machine, key: str, value: bytes) -> None:
    eventually(lambda: server.api.get(f"/v1/kv/{key}?raw").content == value, 20, f"{server.name} has {key}")
