"""``EnableTagOverride`` on a real Consul 1.8.7 and on rostra. Each start of an agent compares its services with the catalog."""

from contextlib import contextmanager

import httpx
import pytest

from tests.process.harness.deployment import durable_agent
from tests.support.consul import running_consul
from tests.support.ports import Ports
from tests.support.waiting import eventually

pytestmark = [pytest.mark.interop("consul"), pytest.mark.process]

NODE = "n1"


def starter(program, directory):
    """Returns a function that runs the agent on the same data directory each time, and yields a client."""
    ports = Ports.free()
    flags = ("-server", "-bootstrap", f"-data-dir={directory}/consul", "-hcl=performance { raft_multiplier = 1 }")

    @contextmanager
    def run():
        if program == "consul":
            with (
                running_consul(*flags, node=NODE, ports=ports),
                httpx.Client(base_url=f"http://127.0.0.1:{ports.http}", timeout=60) as client,
            ):
                yield client
            return
        rostra = durable_agent(directory, node=NODE)
        try:
            rostra.start()
            with httpx.Client(base_url=f"http://{rostra.http_address}", timeout=60) as client:
                yield client
        finally:
            rostra.stop()

    return run


def service(tag):
    return {"ID": "db", "Tags": [tag], "EnableTagOverride": True}


def both_have(client, tag):
    def tags():
        return client.get("/v1/agent/service/db").json()["Tags"], client.get("/v1/catalog/service/db").json()[0]["ServiceTags"]

    eventually(lambda: tags() == ([tag], [tag]), 60.0, f"agent and catalog have the tag {tag}")


@pytest.mark.parametrize(("program", "after_restore"), [("consul", "theirs"), ("rostra", "new")])
def test_an_override_wins_alike_but_only_rostra_keeps_new_tags_through_a_restore(program, after_restore, tmp_path):
    run = starter(program, tmp_path)
    with run() as client:
        client.put("/v1/agent/service/register", json={"Name": "db", **service("old")}).raise_for_status()
        both_have(client, "old")
        override = {"Node": NODE, "Address": "127.0.0.1", "SkipNodeUpdate": True, "Service": {"Service": "db", **service("theirs")}}
        client.put("/v1/catalog/register", json=override).raise_for_status()
        client.get("/v1/snapshot").raise_for_status()  # otherwise Consul may compare before it has replayed its log, and lose the override
    with run() as client:
        both_have(client, "theirs")
        backup = client.get("/v1/snapshot").raise_for_status().content
        client.put("/v1/agent/service/register", json={"Name": "db", **service("new")}).raise_for_status()
        both_have(client, "new")
        client.put("/v1/snapshot", content=backup).raise_for_status()
    with run() as client:
        both_have(client, after_restore)
