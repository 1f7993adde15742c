"""The programs in Go and Node.js, at a server and a client agent of a cluster with access control and TLS."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import grpc
import pytest

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import dev_agent
from tests.process.harness.machines import site_in
from tests.process.harness.program import Program, this_rostra
from tests.process.harness.running import Running
from tests.support.waiting import eventually

from .programs import EXAMPLES, go_program, node_program, pointed, running, write_contracts

pytestmark = [pytest.mark.process, pytest.mark.interop]

TLS = "-hcl=tls { grpc { use_auto_cert = true } }"


@pytest.fixture(scope="module")
def go(tmp_path_factory: pytest.TempPathFactory) -> Program:
    return go_program(tmp_path_factory.mktemp("go"))


@pytest.fixture(scope="module")
def nodejs(tmp_path_factory: pytest.TempPathFactory) -> Program:
    return node_program(tmp_path_factory.mktemp("nodejs"))


@pytest.mark.parametrize("language", ["go", "nodejs"])
def test_a_program_registers_finds_and_watches_until_its_token_is_deleted(
    language: str, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    program = request.getfixturevalue(language)
    with site_in(tmp_path, TLS) as site, ExitStack() as stack:
        server = site.first("one")
        client = site.machine("two").start(f"-invite={server.invite()}").serves()
        rules = 'service "web" { policy = "write" } node_prefix "" { policy = "read" } key "shop/url" { policy = "read" }'
        server.api.put("/v1/acl/policy", {"Name": "web", "Rules": rules}).raise_for_status()
        token = server.api.put("/v1/acl/token", {"Policies": [{"Name": "web"}]}).json()
        authority = server.data / "admission" / "authority.pem"
        at_server, at_client = (
            pointed(program, f"{each.host}:{site.ports.grpc}", token["SecretID"], authority) for each in (server, client)
        )
        services = [stack.enter_context(running(each, tmp_path, "watch", "web")) for each in (at_server, at_client)]
        key = stack.enter_context(running(at_client, tmp_path, "key", "shop/url"))
        key.wait_for_line("^shop/url does not exist$", SOON_S)
        server.cli("kv", "put", "shop/url", "blue")
        key.wait_for_line("^shop/url = blue$", SOON_S)

        for watch in services:
            watch.wait_for_line("^web:$", SOON_S)
        assert at_client.run(tmp_path, "register", "web", "8080").stdout == "registered web-8080\n"
        for watch in services:
            watch.wait_for_line(f"^web: {client.host}:8080$", SOON_S)
        assert at_server.run(tmp_path, "find", "web").stdout == f"web: {client.host}:8080\n"
        refused = at_client.run(tmp_path, "register", "db", "5432")
        assert (refused.returncode, "lacks permission" in refused.stderr) == (1, True), refused.stderr

        meta, ports = {f"k{number}": "x" * 512 for number in range(64)}, range(1, 10)  # three pages or parts
        for port in ports:
            server.api.register(f"wide-{port}", "127.0.0.33", Service={"Service": "web", "Port": port, "Meta": meta})
        line = " ".join([f"web: {client.host}:8080", *(f"127.0.0.33:{port}" for port in ports)])
        assert at_client.run(tmp_path, "find", "web").stdout == f"{line}\n"
        for watch in services:
            watch.wait_for_line(f"^{line}$", SOON_S)

        server.processes[-1].send(signal.SIGTERM)
        for watch in (*services, key):
            watch.wait_for_line("^trying again: ", SOON_S)
        server.processes[-1].wait(SOON_S)
        server.start().serves()
        server.cli("kv", "put", "shop/url", "green")
        key.wait_for_line("^shop/url = green$", SOON_S)
        eventually(lambda: all(watch.lines[-1].startswith("web:") for watch in services), SOON_S, "the watches are open again")

        server.api.ask("DELETE", f"/v1/acl/token/{token['AccessorID']}").raise_for_status()
        for watch in (*services, key):
            assert (watch.wait(SOON_S), "ACL not found" in watch.errors[-1]) == (1, True), watch.output


def test_the_examples_notice_a_frozen_agent_and_resume(go: Program, nodejs: Program, tmp_path: Path) -> None:
    """The kernel keeps the connections of a frozen process open. All examples share one test, because their pings take 15 s."""
    agent = dev_agent(tmp_path / "agent")
    with ExitStack() as stack:
        stack.callback(agent.stop)
        agent.start()
        agent.api.put("/v1/event/fire/before").raise_for_status()
        watches = []
        for name, arguments, resumed in (
            ("watch_service.py", ["web"], "127.0.0.10:80"),
            ("watch_config.py", ["color"], "green"),
            ("watch_events.py", [], "after:"),
            ("watch_members.py", [], "MEMBER_STATUS_ALIVE"),
            ("elect_leader.py", ["leader", "one"], "one (follows|leads)"),
        ):
            python = Program([sys.executable, str(EXAMPLES / name)], this_rostra().environment)
            watches.append((stack.enter_context(running(python, tmp_path, *arguments, agent.grpc_address)), resumed))
        for program in (go, nodejs):
            for arguments, resumed in ((["watch", "web"], "127.0.0.10:80"), (["key", "color"], "green")):
                watches.append((stack.enter_context(running(pointed(program, agent.grpc_address), tmp_path, *arguments)), resumed))
        eventually(lambda: all(watch.lines for watch, _ in watches), 60, "every watch is open")

        agent.only.send(signal.SIGSTOP)
        try:
            for watch, _ in watches:
                watch.wait_for_line("trying again", 40)
        finally:
            agent.only.send(signal.SIGCONT)
        eventually(lambda: agent.api.put("/v1/kv/color", "green").is_success, 60)
        agent.api.register("db", "127.0.0.10", Service={"Service": "web", "Port": 80})
        agent.api.put("/v1/event/fire/after").raise_for_status()
        for watch, resumed in watches:
            eventually(partial(prints_after_retry, watch, resumed), 60, resumed)


def test_the_examples_resume_after_the_status_that_a_proxy_gives_a_broken_stream(go: Program, nodejs: Program, tmp_path: Path) -> None:
    class Broken(grpc.GenericRpcHandler):
        def service(self, details):
            return grpc.unary_stream_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.INTERNAL, "RST_STREAM"))

    server = grpc.server(ThreadPoolExecutor(2), handlers=[Broken()])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    python = Program([sys.executable, str(EXAMPLES / "watch_service.py")], this_rostra().environment)
    server.start()
    try:
        for program, *arguments in ((python, "web", address), *((pointed(each, address), "watch", "web") for each in (go, nodejs))):
            with running(program, tmp_path, *arguments) as watch:
                watch.wait_for_line("trying again", SOON_S)
    finally:
        server.stop(0).wait()


def prints_after_retry(watch: Running, pattern: str) -> bool:
    return re.search(f"(?s)trying again.*{pattern}", "\n".join(watch.lines)) is not None


@pytest.mark.interop("protoc")
def test_each_message_gets_a_class_of_its_own_in_java(tmp_path: Path) -> None:
    """protoc fails if two classes have one name."""
    subprocess.run(["protoc", f"-I{tmp_path}/proto", f"--java_out={tmp_path}", *write_contracts(tmp_path)], check=True)
    assert "class Registration " in (tmp_path / "rostra/v1/Registration.java").read_text()
