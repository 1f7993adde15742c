"""Continuous requests that must all succeed."""

import itertools
import threading
from collections.abc import Generator
from contextlib import contextmanager

import httpx

from tests.process.harness.http import Api
from tests.process.harness.machines import Machine

PATIENT = '-hcl=performance { rpc_hold_timeout = "25s" }'
"""On a busy machine, an election can take longer than the usual hold time."""


@contextmanager
def load_on(machine: Machine) -> Generator[None]:
    """Writes and reads without a break. No request may fail."""
    api, done, failures = Api(machine.api.address), threading.Event(), []
    api.act_for(machine.api.token)

    def work() -> None:
        for number in itertools.count():
            try:
                api.put("/v1/kv/load", number, within_s=30).raise_for_status()
                assert api.get("/v1/kv/load?raw", within_s=30).text == str(number)
            except (httpx.HTTPError, AssertionError) as error:
                failures.append(error)
            if done.wait(0.1):
                return

    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield
    finally:
        done.set()
        worker.join()
        api.close()
    assert failures == []
