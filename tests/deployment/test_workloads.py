"""``examples/kubernetes`` on three real nodes, with the commands of its page. Names are cached for 30 s, as on a default cluster."""

import re
from ipaddress import ip_address

import httpx
import pytest

from tests.support.waiting import eventually

from ..interop.containers import image
from ..interop.stack.isolation import ROOT
from .kubernetes import SERVICES
from .playing import on_nodes, play
from .scenes import CHANGE_S, START_S
from .traffic import Traffic
from .updates import StatefulSet

pytestmark = pytest.mark.timeout(3600)
PAGE = ROOT / "examples/kubernetes/README.md"
NAMESPACE = "rostra-example"
KUBECTL = f"kubectl -n {NAMESPACE}"
SERVER_PODS = "--selector=app.kubernetes.io/name=rostra-server"
REPLICA_PODS = "--selector=app.kubernetes.io/name=rostra-replica"
NEW_IMAGE = "docker.io/library/rostra:new"
ESTABLISHED = "01"
"""The state of a connection in ``/proc/net/tcp``."""


@on_nodes
def test_each_workload_is_updated_without_a_failed_request():
    play(
        the_example_starts,
        http_and_tcp_checks_run,
        the_network_policy_allows_what_the_replicas_use,
        each_workload_is_rolled,
        a_node_is_drained,
        all_images_change_together,
        all_server_pods_are_deleted,
        the_example_is_removed,
    )


@on_nodes
def test_an_update_keeps_the_quorum_while_a_server_is_down():
    play(the_example_starts, http_and_tcp_checks_run, an_update_waits_for_a_server_that_is_down)


def the_example_starts(operator):
    cluster = operator.cluster
    cluster.configure_dns(cache_s=30)
    cluster.control.run("ip", "route", "add", SERVICES, "via", cluster.nodes[1].address)
    for node in cluster.nodes:
        node.run("ctr", "--namespace=k8s.io", "images", "tag", image.NAME, NEW_IMAGE)
    [start] = blocks("Start")
    assert type_in(operator, start).count(" alive ") == 3
    wait_for_voters(operator)
    assert "<title>rostra" in ask(operator, "GET", "/ui/").text
    assignments = {(pod["metadata"]["name"][-1], pod["spec"]["nodeName"]) for pod in pods(operator, SERVER_PODS)}
    assert len(assignments) == len({node for _, node in assignments}) == 3, assignments
    operator.shell(f"{KUBECTL} wait --for=jsonpath={{.status.disruptionsAllowed}}=1 --timeout={CHANGE_S}s poddisruptionbudgets --all")
    wait_for_runners(operator)
    assert "external checks are enabled, but not run" not in operator.shell(f"{KUBECTL} logs {SERVER_PODS} --all-containers --tail=-1")


def http_and_tcp_checks_run(operator):
    register, look_up = blocks("Register a service")
    type_in(operator, register)
    address = web_address(operator)
    eventually(lambda: f"Address: {address}" in type_in(operator, look_up), CHANGE_S, "DNS has the instance")
    for name, port in (("open", 8080), ("closed", 8081)):
        check = {"TCP": f"{address}:{port}", "Interval": "5s"}
        ask(operator, "PUT", "/v1/agent/service/register", json={"Name": name, "Address": address, "Check": check})
    eventually(lambda: ask(operator, "GET", "/v1/health/service/open?passing").json(), CHANGE_S, "the TCP check passes")
    eventually(lambda: "refused" in ask(operator, "GET", "/v1/health/checks/closed").json()[0]["Output"], CHANGE_S, "the other fails")


def the_network_policy_allows_what_the_replicas_use(operator):
    """Nothing enforces the policy here, so this compares it with the replicas' connections."""
    servers = {pod["status"]["podIP"] for pod in pods(operator, SERVER_PODS)}
    used = set()
    for pod in pods(operator, REPLICA_PODS):
        table = operator.shell(f"{KUBECTL} exec {pod['metadata']['name']} -- cat /proc/net/tcp /proc/net/tcp6")
        for host, port in re.findall(rf"(\w{{8}}):(\w{{4}}) {ESTABLISHED} ", table):
            if str(ip_address(bytes.fromhex(host)[::-1])) in servers:
                used.add(int(port, 16))
    rules = operator.cluster.get("-n", NAMESPACE, "networkpolicy/servers")["spec"]["ingress"]
    [allowed] = [rule["ports"] for rule in rules if "rostra-replica" in str(rule["from"])]
    assert used == {each["port"] for each in allowed}


def each_workload_is_rolled(operator):
    [update], [scale] = blocks("Update one service"), blocks("Scale another")
    before = {pod["metadata"]["uid"] for pod in pods(operator)}
    with traffic(operator) as sent:
        type_in(operator, update)
        for workload in ("statefulset/consensus", "statefulset/gossip", "deployment/dns", "deployment/gateway"):
            print(f"rolling {workload}")
            type_in(operator, f"{KUBECTL} set image {workload} '*=rostra:new'; {KUBECTL} rollout status {workload}")
        type_in(operator, scale)
        eventually(lambda: before.isdisjoint(pod["metadata"]["uid"] for pod in pods(operator)), CHANGE_S, "all old pods are gone")
    assert len(pods(operator, "--selector=app.kubernetes.io/component=dns")) == 3
    assert (dict(sent.failures), sent.has_kept_lock, sent.missing_keys()) == ({}, True, set())
    wait_for_voters(operator)


def a_node_is_drained(operator):
    """The volumes are local, so the server's pods wait for their node."""
    node = operator.cluster.nodes[2].name
    with traffic(operator) as sent:
        operator.shell(f"kubectl drain {node} --pod-selector=app.kubernetes.io/name --delete-emptydir-data --timeout={START_S}s")
        type_in(operator, f"kubectl uncordon {node}; {KUBECTL} rollout status statefulsets,deployments")
    assert (dict(sent.failures), sent.has_kept_lock, sent.missing_keys()) == ({}, True, set())
    wait_for_voters(operator)


def an_update_waits_for_a_server_that_is_down(operator):
    consensus = StatefulSet(operator, NAMESPACE, "consensus")
    with traffic(operator) as sent:
        consensus.check_that_the_policy_pauses(lambda: type_in(operator, f"{KUBECTL} set image statefulset/consensus '*=rostra:new'"))
    assert (dict(sent.failures), sent.has_kept_lock, sent.missing_keys()) == ({}, True, set())
    wait_for_voters(operator)


def all_images_change_together(operator):
    """The image in the files is the former one."""
    with traffic(operator) as sent:
        type_in(operator, *blocks("Start"))
        wait_for_voters(operator)
    assert {container["image"] for pod in pods(operator) for container in pod["spec"]["containers"]} == {image.NAME.rpartition("/")[2]}
    assert sent.missing_keys() == set()


def all_server_pods_are_deleted(operator):
    ask(operator, "PUT", "/v1/kv/before", content="kept")
    node_ids = wait_for_voters(operator)
    with traffic(operator) as sent:
        operator.shell(f"{KUBECTL} delete pods {SERVER_PODS}")
        assert wait_for_voters(operator) == node_ids
        count = len(sent.written)
        eventually(lambda: len(sent.written) > count + 50, START_S, "writes succeed again")
    assert (ask(operator, "GET", "/v1/kv/before?raw").text, sent.missing_keys()) == ("kept", set())
    assert sent.failures["resolve"] == 0
    ask(operator, "PUT", "/v1/agent/service/deregister/web")
    register, _ = blocks("Register a service")
    type_in(operator, register.partition("pod/web\n")[2])
    eventually(lambda: ask(operator, "GET", "/v1/health/service/web?passing").json(), START_S, "checks run again")


def the_example_is_removed(operator):
    type_in(operator, *blocks("Remove"))
    assert operator.cluster.get("pods,pvc", "--all-namespaces")["items"] == []


def blocks(heading):
    section = PAGE.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"(?ms)^```sh\n(.*?)^```$", section)


def type_in(operator, commands):
    return operator.cluster.control.run("timeout", str(3 * START_S), "env", f"--chdir={ROOT}", "bash", "-ec", commands)


def pods(operator, *selector):
    return operator.cluster.get("-n", NAMESPACE, "pods", *selector)["items"]


def service_address(operator, name):
    return operator.cluster.get("-n", NAMESPACE, "service", name)["spec"]["clusterIP"]


def web_address(operator):
    return operator.cluster.get("pod/web")["status"]["podIP"]


def ask(operator, method, path, **request):
    url = f"http://{service_address(operator, 'gateway')}:8500{path}"
    return httpx.request(method, url, trust_env=False, timeout=20, **request).raise_for_status()


def traffic(operator):
    checked = dict.fromkeys(("web", "open"), web_address(operator))
    return Traffic(service_address(operator, "gateway"), service_address(operator, "dns"), checked).running()


def wait_for_voters(operator):
    """Waits until the current consensus pods are healthy voters, and returns their node IDs."""

    def voters():
        consensus = pods(operator, "--selector=app.kubernetes.io/component=consensus")
        servers = ask(operator, "GET", "/v1/operator/autopilot/health").json()["Servers"]
        assert {each["Address"] for each in servers if each["Voter"]} == {f"{pod['status']['podIP']}:8300" for pod in consensus}, servers
        return len(servers) == 3 and {each["ID"] for each in servers}

    return eventually(voters, START_S, "three healthy voters")


def wait_for_runners(operator):
    """While names did not resolve, a runner may have reported ``no_server``. It restores its check once it has reconnected."""

    def all_pass():
        status = operator.shell(f"{KUBECTL} exec deployment/gateway -- rostra status")
        assert "Healthy external check runners: 3 of 3" in status, status
        return True

    eventually(all_pass, CHANGE_S, "the status passes, with three runners")
