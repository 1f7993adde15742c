"""Registers the service ``shop``, and uses the cluster continuously."""

import itertools
import threading
from collections.abc import Generator
from contextlib import contextmanager

from tests.process.harness.defaults import SOON_S
from tests.process.harness.http import Api
from tests.process.harness.machines import Machine
from tests.support.waiting import eventually

SERVICE = "shop.service.consul"


def offer(agent: Machine, token: str) -> None:
    """Registers an instance of the service."""
    headers = {"X-Consul-Token": token}
    eventually(lambda: agent.api.ask("PUT", "/v1/agent/service/register", {"Name": "shop", "Port": 80}, headers=headers).is_success, SOON_S)


@contextmanager
def traffic(agent: Machine, token: str) -> Generator[list[set[str]]]:
    """Writes, reads and asks DNS without a break. No request may fail, and the agent's own instance is in every response. Yields the
    responses of DNS so far."""
    api, done, failures, responses = Api(agent.api.address), threading.Event(), [], []
    api.act_for(token)

    def work() -> None:
        for number in itertools.count():
            try:
                api.put("/v1/kv/traffic", number, within_s=30).raise_for_status()
                assert api.get("/v1/kv/traffic?raw", within_s=30).text == str(number)
                responses.append(set(agent.dns.addresses(SERVICE, tcp=True, within_s=30)))
                assert agent.host in responses[-1]
            except Exception as error:
                failures.append(error)
            if done.wait(0.2):
                return

    worker = threading.Thread(target=work)
    worker.start()
    try:
        yield responses
    finally:
        done.set()
        worker.join()
        api.close()
    assert failures == []
    assert responses
