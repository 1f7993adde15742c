"""The scenes that the examples of all languages run."""

import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import grpc

from tests.process.harness.defaults import SOON_S
from tests.process.harness.deployment import dev_agent
from tests.process.harness.machines import site_in
from tests.support.waiting import eventually

from .programs import pointed, running

TLS = "-hcl=tls { grpc { use_auto_cert = true } }"


def registers_finds_and_watches_until_its_token_is_deleted(program, tmp_path):
    """At a server and a client agent of a cluster with ACLs and TLS."""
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


def watches_resume_after_a_frozen_agent(tmp_path, programs, python_examples=()):
    """The kernel keeps the connections of a frozen process open. All examples share one scene, because their pings take 15 s.

    Each Python example is a program, its arguments before the address, and a pattern that it prints when it has resumed.
    """
    agent = dev_agent(tmp_path / "agent")
    with ExitStack() as stack:
        stack.callback(agent.stop)
        agent.start()
        agent.api.put("/v1/event/fire/before").raise_for_status()
        watches = []
        for python, arguments, resumed in python_examples:
            watches.append((stack.enter_context(running(python, tmp_path, *arguments, agent.grpc_address)), resumed))
        for program in programs:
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


def prints_after_retry(watch, pattern):
    return re.search(f"(?s)trying again.*{pattern}", "\n".join(watch.lines)) is not None


@contextmanager
def broken_proxy():
    """Yields the address of a server that fails each stream with the status that a proxy gives a broken one."""

    class Broken(grpc.GenericRpcHandler):
        def service(self, details):
            return grpc.unary_stream_rpc_method_handler(lambda _, context: context.abort(grpc.StatusCode.INTERNAL, "RST_STREAM"))

    server = grpc.server(ThreadPoolExecutor(2), handlers=[Broken()])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    try:
        yield address
    finally:
        server.stop(0).wait()
