"""The scenes of a cluster that changes while applications write to it. Most use ``helm template`` alone."""

import json
import threading
import uuid
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

from tests.support.waiting import eventually

from .kubernetes import TOOLS
from .scenes import CHANGE_S, CHART, START_S, Operator, create_secrets
from .updates import StatefulSet

VALUES: Final = {
    "servers": {"affinity": {"podAntiAffinity": {}}},  # five servers share three nodes
    "clients": {"registerPods": True, "createPodsToken": True},
}
SERVICE: Final = "rostra.rostra.svc:8501"
PAUSE_S: Final = 0.2


def plain_manifests_register_pods(operator: Operator) -> None:
    create_secrets(operator)
    operator.shell(f"kubectl -n rostra create secret generic rostra-pods --from-literal token={uuid.uuid4()}")
    _apply(operator, 3)
    operator.shell(f"""
        kubectl run web --image {TOOLS} --port 80 --expose
        kubectl label service web rostra-sync=true
        kubectl -n rostra wait --for=condition=Complete --timeout={START_S}s jobs --all
    """)
    eventually(lambda: operator.ask("GET", "/v1/health/service/web-default?passing").json(), START_S, "the catalog has the pod")
    operator.cluster_id()
    operator.put("installed")


def the_servers_go_from_3_to_5_to_3_with_a_new_ca_and_a_lost_volume(operator: Operator) -> None:
    cluster_id = operator.cluster_id()
    with _writing(operator):
        _scale(operator, 5)
        _change_the_ca(operator)
        _lose_a_volume(operator)
        _scale(operator, 3)
    assert operator.cluster_id() == cluster_id
    operator.check_servers_have("installed")


def the_servers_restart_and_go_to_1_and_back(operator: Operator) -> None:
    """One of three is no majority, so the two others must leave. They return with their old volumes."""
    with _writing(operator):
        operator.shell("kubectl -n rostra rollout restart statefulset/rostra-server")
        operator.wait_for_pods()
        _scale(operator, 1)
        _scale(operator, 3)
    operator.check_servers_have("installed")


def an_update_waits_for_a_server_that_is_down(operator: Operator) -> None:
    def update() -> None:
        operator.shell(f"helm upgrade rostra {CHART} -n rostra --reuse-values --set servers.extraConfig.log_level=debug")

    servers = StatefulSet(operator, "rostra", "rostra-server")
    with _writing(operator):
        servers.check_that_the_policy_pauses(update)
    servers.check_that_kubernetes_alone_stops_a_second_server()
    operator.check_servers_have("installed")


def _apply(operator: Operator, replicas: int) -> None:
    values = f"--set-json '{json.dumps(VALUES)}' --set servers.replicas={replicas}"
    operator.shell(f"helm template rostra {CHART} -n rostra {values} | kubectl apply -f -")
    operator.wait_for_pods()


def _scale(operator: Operator, replicas: int) -> None:
    def containers() -> dict[str, str]:
        pods = operator.cluster.get("pods", "-n", "rostra")["items"]
        return {pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["containerID"] for pod in pods}

    before = containers()
    _apply(operator, replicas)
    eventually(lambda: len(operator.server_pods()) == replicas, CHANGE_S, f"{replicas} pods are left")
    servers = operator.ask("GET", "/v1/operator/raft/configuration").raise_for_status().json()["Servers"]
    assert sorted((each["Node"], each["Voter"]) for each in servers) == [(f"rostra-server-{number}", True) for number in range(replicas)]
    assert [name for name, container in containers().items() if before.get(name, container) != container] == []
    print(f"{replicas} servers vote")


def _change_the_ca(operator: Operator) -> None:
    old = (operator.secrets / "authority.pem").read_text()
    operator.shell(f"""
        . secrets/admin.env
        export CONSUL_HTTP_ADDR=https://{operator.server_addresses()["rostra-server-0"]}:8501 CONSUL_CACERT=secrets/authority.pem
        rostra rotate authority
        rostra secrets export secrets/
        replace() {{ kubectl -n rostra create secret generic $1 --from-file $2 --dry-run=client -o yaml | kubectl replace -f -; }}
        replace rostra-servers secrets/cluster.json
        replace rostra-clients secrets/invite
    """)
    assert (operator.secrets / "authority.pem").read_text() != old
    print("the CA is new")


def _lose_a_volume(operator: Operator) -> None:
    def volume() -> str:
        return str(operator.cluster.get("pvc", "-n", "rostra", "data-rostra-server-0")["spec"]["volumeName"])

    lost = volume()
    operator.shell("kubectl -n rostra delete pvc/data-rostra-server-0 pod/rostra-server-0")
    operator.cluster_id(servers=5)
    operator.wait_for_pods()
    assert volume() != lost
    print("the volume is replaced")


@contextmanager
def _writing(operator: Operator) -> Generator[None]:
    """Writes new keys through a client agent, and through the Service under its name. No write is repeated, and none may fail."""
    node, is_over, prefix = operator.cluster.nodes[1], threading.Event(), uuid.uuid4()
    token = operator.shell(". secrets/admin.env; echo $CONSUL_HTTP_TOKEN")
    address = operator.cluster.get("service", "-n", "rostra", "rostra")["spec"]["clusterIP"]
    curl = ("curl", "-sS", "--fail-with-body", "--noproxy", "*", "--max-time", "30", "-XPUT", "-H", f"X-Consul-Token: {token}")
    verified = ("--cacert", operator.secrets / "authority.pem", "--resolve", f"{SERVICE}:{address}")
    written: list[str] = []
    failures: list[str] = []

    def write(url: str) -> None:
        while not is_over.wait(PAUSE_S):
            key = f"{prefix}/{uuid.uuid4()}"
            try:
                node.run(*curl, *verified, f"{url}/v1/kv/{key}")
                written.append(key)
            except AssertionError as error:
                failures.append(key)
                print(f"a write failed: {error}")

    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(write, url) for url in (f"http://{node.address}:8500", f"https://{SERVICE}")]
        try:
            yield
        finally:
            is_over.set()
    for writer in writers:
        writer.result()
    print(f"{len(written)} writes, and {len(failures)} failures")
    assert not failures
    assert operator.ask("GET", f"/v1/kv/{prefix}/?keys&consistent").json() == sorted(written)
