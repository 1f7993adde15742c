"""``examples/containers`` on Docker, with the commands of its README."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from .compose import agents, curl
from .discovery import wait_for
from .reader import command_in, readers_machines, with_base_image

pytestmark = pytest.mark.timeout(1500)

command = partial(command_in, "examples/containers/README.md")
CONNECTS = """
import socket, sys
socket.setdefaulttimeout(2)
print(*(port for host, port in (each.split(":") for each in sys.argv[1:]) if socket.socket().connect_ex((host, int(port))) == 0))
"""


@with_base_image
def test_one_application_finds_the_other():
    with readers_machines() as [machine], ThreadPoolExecutor() as threads:
        run = partial(machine.type, directory="examples/containers")

        def call():
            return re.fullmatch(r"In stock: 3 teapots, says (\w+)", run(command("curl")))[1]

        def instances():
            return {each[:12] for each in run("docker compose ps --quiet stock").split()}

        def passing(name):
            return {each["Service"]["ID"] for each in json.loads(curl(machine, f"/v1/health/service/{name}?passing", "--fail"))}

        def wait_until_listed(count):
            wait_for(f"{count} instances pass", lambda: len(found := passing("stock")) == count and found == instances())

        machine.pull_base_image()
        run(command("--build"))
        wait_for("the storefront reaches the stock", lambda: {call()} == instances() and passing("storefront"))
        run(command("--scale"))
        wait_until_listed(3)
        print("called:", sorted(call() for _ in range(12)))

        stopping = threads.submit(run, command("docker stop"))
        while not stopping.done():
            call()
        stopping.result()
        assert len(json.loads(curl(machine, "/v1/catalog/service/stock"))) == 2
        machine.engine("kill", call())
        assert {call() for _ in range(10)} == instances()
        wait_until_listed(1)

        hosts = [network["IPAddress"] for each in agents(machine) for network in each["NetworkSettings"]["Networks"].values()]
        targets = [f"{host}:{port}" for host in hosts for port in (8511, 8512, 8513, 8514)]
        for caller, reached in (("storefront", []), ("gateway", ["8511", "8512", "8513"])):
            ports = machine.engine("exec", f"rostra-example-{caller}-1", "python", "-c", CONNECTS, "gateway:8500", *targets)
            assert sorted(ports.split()) == ["8500", *reached]
        assert run("dig @127.0.0.1 -p 8600 +short catalog") in hosts, "other names go to Docker's resolver"

        run("rostra kv put a kept; docker compose down; docker compose up --detach")
        wait_until_listed(1)
        wait_for("the calls work again", lambda: {call()} == instances())
        assert run("rostra kv get a") == "kept"

        machine.shut_down_engine()
        machine.start_engine()
        wait_for("they return with Docker", lambda: {call()} == instances())
        wait_for("the node is healthy", lambda: run("rostra status"))
