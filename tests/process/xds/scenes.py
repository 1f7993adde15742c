"""The scenes that the callers of all languages run. ``dial`` starts a caller, and ``backends`` are the servers a, b and c."""

import re
import signal
from typing import Any

from tests.support.waiting import eventually

from ..harness.defaults import SOON_S, STABLE_LEADER
from ..harness.deployment import HOST, TRUSTING, Deployment, Ports
from ..tls.pki import Pki
from .backends import Backend

RULES = """
acl {
  enabled = true
  default_policy = "deny"
  tokens { initial_management = "root" agent = "root" dns = "root" }
}
"""


def register(agent: Deployment, backend: Backend, service: str = "web", *, zone: str = "", status: str = "passing", **more: Any) -> None:
    """An instance on a node of its own, with a check."""
    check = {"CheckID": f"up-{backend.name}", "Name": "up", "Status": status, "ServiceID": service}
    described = {"Service": service, "Port": backend.port, **more}
    agent.api.register(f"node-{backend.name}", HOST, NodeMeta={"zone": zone}, Service=described, Check=check)


def figure(agent: Deployment, name: str) -> float:
    found = re.search(rf"^{name} (\S+)$", agent.api.get("/v1/agent/metrics?format=prometheus").text, re.MULTILINE)
    assert found is not None, name
    return float(found[1])


def load_reaches(caller: Any, name: str) -> None:
    """The background calls pause, so they could miss a short phase of the test."""
    eventually(lambda: name in caller.do("reached"), 5.0, f"{name} answers a background call")


def only(caller: Any, name: str) -> None:
    """Waits until no other instance gets calls."""
    eventually(lambda: set(caller.do("call", "web", 10)["answers"]) == {name}, 5.0, f"only {name} gets calls")


def each_name_resolves(node, dial, backends):
    a, b, _ = backends
    register(node, a, Tags=["v1"])
    register(node, b)
    caller = dial(node)
    for name, who in (("web", {"a", "b"}), ("v1.web", {"a"}), ("web.service.consul", {"a", "b"})):
        if len(who) > 1:  # round robin skips an instance until its connection is ready
            for each in sorted(who):
                caller.do("until", name, each)
        done = caller.do("call", name, 20)
        assert (set(done["answers"]), done["errors"]) == (who, {})


def unknown_names_fail_immediately(node, dial, backends, *, unknown, invalid):
    """``unknown`` and ``invalid`` are parts of the client's error messages."""
    caller = dial(node)
    for name, reason in (("web", unknown), ("web:80", invalid)):
        done = caller.do("call", name, 1)
        (error,) = done["errors"]
        assert error.startswith("UNAVAILABLE")
        assert reason in error  # without a listener, gRPC would give another reason, after 15 s
    register(node, backends[0])
    assert caller.do("wait", "web") == "a"


def instances_fail_drain_and_leave(node, dial, backends):
    a, b, c = backends
    register(node, a)
    register(node, b)
    caller = dial(node)
    caller.do("load", "web")
    register(node, a, status="critical")
    only(caller, "b")
    load_reaches(caller, "b")
    register(node, a)
    caller.do("until", "web", "a")
    maintenance = {"Node": "node-b", "CheckID": "_node_maintenance", "Name": "maintenance", "Status": "critical"}
    node.api.register("node-b", HOST, Check=maintenance)
    only(caller, "a")
    load_reaches(caller, "a")
    for number, bad in enumerate(
        ({"Address": "web.example.com", "Port": 80}, {"Port": a.port}, {"Port": 0}, {"Port": 1, "Address": "::1%lo"})
    ):
        node.api.register("node-a", HOST, SkipNodeUpdate=True, Service={"Service": "web", "ID": f"bad-{number}", **bad})
    register(node, c)
    caller.do("until", "web", "c")
    node.api.deregister("node-a")
    only(caller, "c")
    load_reaches(caller, "c")
    done = caller.do("stop")
    assert done["errors"] == {}
    assert set(done["answers"]) == {"a", "b", "c"}


def a_call_outlives_its_instance(node, dial, backends):
    a, b, _ = backends
    register(node, a)
    caller = dial(node)
    caller.do("hold", "web")
    assert a.is_holding.wait(10)
    register(node, b)
    node.api.deregister("node-a")
    only(caller, "b")
    a.release.set()
    assert caller.do("held") == "a"


def weights_and_zones_apply(node, dial, backends):
    a, b, c = backends
    register(node, a, zone="east", Weights={"Passing": 1, "Warning": 1})
    register(node, b, zone="east", Weights={"Passing": 5, "Warning": 1})
    register(node, c, zone="west")
    in_zone = dial(node, "-zone=east")
    in_zone.do("until", "web", "a")
    in_zone.do("until", "web", "b")
    done = in_zone.do("call", "web", 1500)["answers"]  # gRPC picks at random; the limits are over four standard deviations away
    assert set(done) == {"a", "b"}
    assert 3.5 < done["b"] / done["a"] < 7
    for name in "ab":
        node.api.deregister(f"node-{name}")
    only(in_zone, "c")


def a_zone_drains_and_returns(node, dial, backends):
    """Each step changes the priorities of the localities, and one locality has only a draining instance."""
    a, b, _ = backends
    register(node, a, zone="east")
    register(node, b, zone="west")
    caller = dial(node, "-zone=east")
    caller.do("hold", "web")
    eventually(a.is_holding.is_set, SOON_S, "the call has reached the local zone")
    caller.do("load", "web")
    load_reaches(caller, "a")
    maintenance = {"Node": "node-a", "CheckID": "_node_maintenance", "Name": "maintenance", "Status": "critical"}
    node.api.register("node-a", HOST, SkipNodeUpdate=True, Check=maintenance)
    only(caller, "b")
    load_reaches(caller, "b")
    a.release.set()
    assert caller.do("held") == "a"
    node.api.put("/v1/catalog/deregister", {"Node": "node-a", "CheckID": "_node_maintenance"}).raise_for_status()
    only(caller, "a")
    assert caller.do("stop")["errors"] == {}


def the_agent_restarts(start_durable, dial, backends):
    agent = start_durable()
    a, b, c = backends
    register(agent, a)
    assert agent.api.put("/v1/agent/service/register", {"Name": "web", "Address": HOST, "Port": b.port, "Check": {"TTL": "1h"}}).is_success
    assert agent.api.put("/v1/agent/check/pass/service:web").is_success
    caller = dial(agent)
    caller.do("until", "web", "b")
    caller.do("load", "web")
    agent.kill()
    agent.start()
    agent.only.send(signal.SIGTERM)
    agent.only.wait()
    agent.start()
    register(agent, c)
    caller.do("until", "web", "c")
    agent.api.deregister("node-a")
    done = caller.do("stop")
    assert done["errors"] == {}
    caller.do("until", "web", "c")


def clients_fall_back_to_the_next_agent(agent, start_dev, dial, backends, tmp_path, request):
    a, b, _ = backends
    ports = Ports.free()
    command = ["agent", f"-data-dir={tmp_path / 'data'}", f"-bind={HOST}", "-node=first", STABLE_LEADER, *ports.flags()]
    first, then = Deployment(tmp_path / "first", "first", ports, {"agent": command}), f"-grpc-addr={agent.grpc_address}"
    request.addfinalizer(first.stop)
    request.addfinalizer(lambda: agent.api.deregister("node-b"))
    first.start_one("agent").wait_for_line("gRPC port listening")
    register(agent, b)
    register(agent, b, "db")
    assert dial(first, then).do("call", "web", 1)["answers"] == {"b": 1}, "it never had a server"

    server = start_dev(TRUSTING)
    register(server, a)
    eventually(lambda: first.api.put(f"/v1/agent/join/{HOST}:{server.ports.serf_lan}").is_success, 20.0, "the agent joins")
    first.wait_until_ready()
    running = dial(first, then)
    assert running.do("wait", "web") == "a"
    running.do("load", "web")
    server.kill()
    new = dial(first, then)
    assert new.do("call", "db", 1)["answers"] == {"b": 1}
    assert new.do("call", "web", 1)["answers"] == {"a": 1}
    first.kill()
    first.start_one("agent").wait_for_line("gRPC port listening")
    (error,) = dial(first).do("call", "web", 1)["errors"]
    assert "no cluster leader is reachable" in error
    done = running.do("stop")
    assert (set(done["answers"]), done["errors"]) == ({"a"}, {})


def the_dns_token_decides(start_dev, dial, backends, *, denied):
    """``denied`` is a part of the client's error for a service that the token may not read."""
    secret = "3d8c7a4e-1f0b-4a52-9d0c-0c2f6f2a9b11"
    agent = start_dev(f"-hcl={RULES}", token="root")
    rules = 'node_prefix "" { policy = "read" } service "web" { policy = "read" }'
    assert agent.api.put("/v1/acl/policy", {"Name": "web", "Rules": rules}).is_success
    assert agent.api.put("/v1/acl/token", {"SecretID": secret, "Policies": [{"Name": "web"}]}).is_success
    assert agent.api.put("/v1/agent/token/dns", {"Token": secret}).is_success
    register(agent, backends[0])
    register(agent, backends[1], "db")
    caller = dial(agent)
    assert caller.do("wait", "web") == "a"
    (error,) = dial(agent).do("call", "db", 1)["errors"]
    assert denied in error
    caller.do("load", "web")
    assert agent.api.put("/v1/acl/policy", {"Name": "more", "Rules": 'service "db" { policy = "read" }'}).is_success
    token = agent.api.get("/v1/acl/token/self", headers={"X-Consul-Token": secret}).json()
    more = {**token, "Policies": [{"Name": "web"}, {"Name": "more"}]}
    assert agent.api.put(f"/v1/acl/token/{token['AccessorID']}", more).is_success
    assert caller.do("wait", "db") == "b"
    assert agent.api.put("/v1/agent/token/dns", {"Token": ""}).is_success
    agent.only.wait_for_line("may not find a service.*web")
    assert caller.do("call", "web", 50)["answers"] == {"a": 50}, "a program keeps the instances that it knows"
    assert caller.do("stop")["errors"] == {}


def both_sides_verify_certificates(start_dev, dial, backends, tmp_path):
    ours, another = Pki(tmp_path / "ours"), Pki(tmp_path / "another")
    agent = start_dev(ours.block("grpc", more="verify_incoming = true"))
    certificate, key = ours.make("client")
    shown = f"-client-cert={certificate}", f"-client-key={key}"
    register(agent, backends[0])
    assert dial(agent, f"-ca-file={ours.ca_file}", *shown).do("wait", "web") == "a"
    for flags in ((f"-ca-file={another.ca_file}", *shown), (f"-ca-file={ours.ca_file}",)):
        (error,) = dial(agent, *flags).do("call", "web", 1)["errors"]
        assert error.startswith("UNAVAILABLE")
