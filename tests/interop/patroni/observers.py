"""Observes Patroni's DNS names and leader lock."""

import threading
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine
from tests.support.waiting import eventually

type Names = Mapping[str, Sequence[str]]


@contextmanager
def always_in_dns(witness: Machine, names: Names) -> Generator[None]:
    """Asks 20 times a second during the block. Every response must be right."""
    done = threading.Event()

    def ask() -> None:
        while not done.wait(0.05):
            assert resolved(witness, names) == names

    with ThreadPoolExecutor() as pool:
        asking = pool.submit(ask)
        try:
            yield
        finally:
            done.set()
        asking.result()
    assert resolved(witness, names) == names


def wait_for(machine: Machine, names: Names) -> None:
    eventually(lambda: resolved(machine, names) == names, SOON_S, f"DNS has {names}")


def resolved(machine: Machine, names: Names) -> Names:
    return {name: machine.dns.addresses(f"{name}.service.consul") for name in names}


def holder(machine: Machine) -> str:
    """The session that has Patroni's lock."""
    return str(machine.api.get("/v1/kv/service/shop/leader").raise_for_status().json()[0]["Session"])
