"""What an operator does with the chart, by the commands of ``docs/guides/operate/kubernetes.md``, and what must then hold.

Each scene goes on from the one before it.
"""

import os
import re
import ssl
from typing import Any, Final

import httpx

from rostra.version import VERSION
from tests.support.waiting import eventually

from ..interop.stack.isolation import ROOT
from .kubernetes import TOOLS, Kubernetes

CHART: Final = ROOT / "deploy" / "helm"
UPDATE_POLICY: Final = CHART / "update-policy.yaml"
MANIFESTS: Final = "3bb9a2a:deploy/kubernetes"
"""Those of version 0.3, in Git."""
SERVERS: Final = ["rostra-server-0", "rostra-server-1", "rostra-server-2"]
SERVER_LABEL: Final = "app.kubernetes.io/component=server"
LEFT: Final = 3
"""The status of a member that has left."""
START_S: Final = 300
CHANGE_S: Final = 60


class Operator:
    """Has a shell at the control plane, with ``secrets`` in its directory, and asks the agents on the nodes."""

    def __init__(self, cluster: Kubernetes) -> None:
        self.cluster = cluster
        self.secrets = cluster.control.directory / "secrets"

    def shell(self, script: str) -> str:
        return self.cluster.control.run("env", f"--chdir={self.cluster.control.directory}", "bash", "-ec", script).strip()

    def ask(self, method: str, path: str, *, at: str = "", is_anonymous: bool = False, **request: Any) -> httpx.Response:
        """Sends a request to the agent of the first node, or to the URL ``at``."""
        token = "" if is_anonymous or not self.secrets.exists() else self.shell(". secrets/admin.env; echo $CONSUL_HTTP_TOKEN")
        trusted = ssl.create_default_context(cafile=self.secrets / "authority.pem") if at.startswith("https") else False
        url = (at or f"http://{self.cluster.nodes[0].address}:8500") + path
        return httpx.request(method, url, headers={"X-Consul-Token": token}, verify=trusted, trust_env=False, timeout=20, **request)

    def helm(self, action: str, flags: str = "") -> None:
        self.shell(f"helm {action} rostra {CHART} -n rostra {flags}")
        self.wait_for_pods()

    def wait_for_pods(self) -> None:
        for workload in ("statefulset/rostra-server", "daemonset/rostra-client"):
            self.shell(f"kubectl -n rostra rollout status --timeout={START_S}s {workload}")

    def server_pods(self) -> list[Any]:
        return list(self.cluster.get("pods", "-n", "rostra", "-l", SERVER_LABEL)["items"])

    def server_addresses(self) -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in self.server_pods()}

    def cluster_id(self, servers: int = len(SERVERS)) -> str:
        """Waits until the present pods are the voters, and all members name one cluster."""

        def agreed() -> str:
            voters = self.ask("GET", "/v1/operator/raft/configuration").raise_for_status().json()["Servers"]
            assert {each["Node"]: (each["Address"], each["Voter"]) for each in voters} == {
                name: (f"{address}:8300", True) for name, address in self.server_addresses().items()
            }, voters
            assert len(voters) == servers, voters
            members = self.ask("GET", "/v1/agent/members").raise_for_status().json()
            members = [each for each in members if each["Status"] != LEFT]
            assert {each["Name"] for each in members} >= {*SERVERS, *(node.name for node in self.cluster.nodes)}, members
            assert {each["Status"] for each in members} == {1}, members
            [name] = {each["Tags"]["cluster"] for each in members}
            return str(name)

        return eventually(agreed, START_S, f"one cluster with {servers} voters")

    def put(self, key: str) -> None:
        """Writes the key through each node."""
        for node in self.cluster.nodes:
            at = f"http://{node.address}:8500"
            eventually(lambda at=at: self.ask("PUT", f"/v1/kv/{key}", at=at, content=key).json() is True, CHANGE_S, f"{at} writes")

    def check_servers_have(self, *keys: str) -> None:
        """Reads each server's own copy."""
        for address in self.server_addresses().values():
            at = f"https://{address}:8501" if self.secrets.exists() else f"http://{address}:8500"
            for key in keys:
                eventually(
                    lambda at=at, key=key: self.ask("GET", f"/v1/kv/{key}?raw&stale", at=at).text == key, CHANGE_S, f"{at} has {key}"
                )

    def dig_outside(self, name: str, kind: str = "A") -> list[str]:
        """Asks the agent of the machine outside. A failure is not an empty response."""
        response = self.cluster.outside.run("dig", "@127.0.0.1", "-p", "8600", "+noall", "+comments", "+answer", name, kind)
        assert re.search("status: (NOERROR|NXDOMAIN)", response), response
        return sorted(line.split(None, 4)[4] for line in response.splitlines() if line and not line.startswith(";"))


def create_secrets(operator: Operator) -> None:
    operator.shell(f"""
        kubectl apply -f {UPDATE_POLICY}
        kubectl create namespace rostra
        kubectl label namespace rostra pod-security.kubernetes.io/enforce=privileged
        rostra init -servers rostra-server.rostra.svc secrets/
        kubectl -n rostra create secret generic rostra-servers --from-file secrets/cluster.json
        kubectl -n rostra create secret generic rostra-clients --from-file secrets/invite
    """)


def install(operator: Operator) -> None:
    create_secrets(operator)
    operator.helm("install")
    operator.cluster_id()
    operator.put("installed")


def the_cluster_is_closed(operator: Operator) -> None:
    servers = operator.server_addresses().values()
    for at in (*(f"http://{node.address}:8500" for node in operator.cluster.nodes), *(f"https://{each}:8501" for each in servers)):
        assert operator.ask("PUT", "/v1/kv/a", at=at, is_anonymous=True, content="x").status_code == 403, at
        assert operator.ask("GET", "/v1/operator/keyring", at=at, is_anonymous=True).text == "Reading keyring denied by ACLs", at
        assert operator.ask("GET", "/v1/kv/installed", at=at, is_anonymous=True).status_code == 403, at
    assert operator.ask("GET", "/v1/kv/a").status_code == 404
    assert operator.ask("GET", "/v1/operator/keyring").json()[0]["Keys"]


def the_console_answers(operator: Operator) -> None:
    operator.cluster.control.start("kubectl", "-n", "rostra", "port-forward", "statefulset/rostra-server", "8500")
    page = eventually(lambda: operator.ask("GET", "/ui/", at="http://127.0.0.1:8500", is_anonymous=True).raise_for_status(), CHANGE_S)
    assert "<title>rostra" in page.text
    assert operator.shell(". secrets/admin.env; rostra members").count(" alive ") == len(SERVERS) + len(operator.cluster.nodes)


def a_machine_outside_joins(operator: Operator) -> None:
    outside = operator.cluster.outside
    pods = f'provider=k8s kubeconfig={os.environ["KUBECONFIG"]} namespace=rostra label_selector="{SERVER_LABEL}"'
    joining = ("-invite-file", operator.secrets / "invite", "-retry-join", pods)
    outside.start("rostra", "agent", *joining, "-data-dir=/var/lib/rostra", f"-bind={outside.address}")
    servers = sorted(operator.server_addresses().values())
    eventually(lambda: operator.dig_outside("consul.service.consul") == servers, START_S, "its DNS has the servers")


def a_pod_finds_the_service_of_a_machine(operator: Operator) -> None:
    cluster = operator.cluster
    cluster.outside.run("bash", "-ec", f". {operator.secrets}/admin.env; rostra services register -name db -port 5432")
    address = operator.shell("kubectl -n rostra get service rostra-dns -o jsonpath='{.spec.clusterIP}'")
    [block] = re.findall(r"consul:53 \{.*?\}", operator.shell("helm -n rostra get notes rostra"), re.DOTALL)
    cluster.configure_dns(block.replace("ADDRESS", address))
    operator.shell(f"kubectl run asker --image {TOOLS}")
    look_up = "kubectl exec asker -- busybox nslookup -type=a db.service.consul"
    eventually(lambda: f"Address: {cluster.outside.address}" in operator.shell(look_up), CHANGE_S, "CoreDNS has the service")


def a_machine_finds_pods(operator: Operator) -> None:
    cluster, name = operator.cluster, "web-default.service.consul"
    operator.shell(f"""
        . secrets/admin.env; export CONSUL_HTTP_ADDR={cluster.nodes[0].address}:8500
        rostra acl policy create -name pods -rules 'service_prefix "" {{ policy = "write" }} service "consul" {{ policy = "read" }}'
        rostra acl token create -description pods -policy-name pods | awk '/^SecretID/ {{printf "%s", $2}}' |
          kubectl -n rostra create secret generic rostra-pods --from-file token=/dev/stdin
    """)
    operator.helm("upgrade", "--reuse-values --set clients.registerPods=true")
    operator.shell(f"""
        kubectl create deployment web --image {TOOLS} --replicas 3 -- catatonit -- busybox httpd -f -p 8080 -h /bin
        kubectl expose deployment web --port 80 --target-port 8080
        kubectl label service web rostra-sync=true
        kubectl rollout status --timeout={START_S}s deployment/web
    """)

    def pods() -> list[str]:
        return sorted(pod["status"]["podIP"] for pod in cluster.get("pods", "--selector=app=web")["items"])

    def wait_for(count: int) -> None:
        eventually(lambda: len(found := operator.dig_outside(name)) == count and found == pods(), CHANGE_S, f"DNS has {count} pods")

    wait_for(3)
    assert [record.split()[2] for record in operator.dig_outside(name, "SRV")] == ["8080"] * 3
    for address in pods():
        cluster.outside.run("curl", "--silent", "--fail", "--head", "--noproxy", "*", f"http://{address}:8080/busybox")
    operator.shell("kubectl scale deployment web --replicas 1")
    wait_for(1)
    operator.shell("kubectl delete deployment web")
    wait_for(0)
    eventually(lambda: operator.ask("GET", "/v1/catalog/service/web-default").json() == [], CHANGE_S, "no instance is left")


def all_server_pods_are_deleted(operator: Operator) -> None:
    cluster_id, addresses = operator.cluster_id(), set(operator.server_addresses().values())
    operator.shell(f"kubectl -n rostra delete pods -l {SERVER_LABEL}")
    assert operator.cluster_id() == cluster_id
    assert addresses.isdisjoint(operator.server_addresses().values())
    _check_work_goes_on(operator, "after-deletion")


def pod_0_loses_its_volume(operator: Operator) -> None:
    def volume() -> str:
        return str(operator.cluster.get("pvc", "-n", "rostra", "data-rostra-server-0")["spec"]["volumeName"])

    cluster_id, lost = operator.cluster_id(), volume()
    operator.shell("kubectl -n rostra delete pvc/data-rostra-server-0 pod/rostra-server-0")
    assert operator.cluster_id() == cluster_id
    assert volume() != lost
    _check_work_goes_on(operator, "after-loss")


def each_role_gets_a_container(operator: Operator) -> None:
    cluster_id = operator.cluster_id()
    operator.helm("upgrade", "--reuse-values --set servers.roles=true")
    assert operator.cluster_id() == cluster_id
    _check_work_goes_on(operator, "with-roles")
    states = [(each["ready"], each["restartCount"]) for pod in operator.server_pods() for each in pod["status"]["containerStatuses"]]
    assert states == [(True, 0)] * 18


def the_released_manifests_run(operator: Operator) -> None:
    """They run the present image: the move to the chart is tested here, and an upgrade of rostra elsewhere."""
    operator.shell(f"""
        released() {{ git -C {ROOT} show {MANIFESTS}/$1.yaml | sed 's/image: rostra:.*/image: rostra:{VERSION}/'; }}
        released namespace | kubectl apply -f -
        echo '{{"encrypt": "'$(rostra keygen)'"}}' > gossip.json
        kubectl create secret generic rostra-gossip --namespace rostra --from-file gossip.json
        released servers | kubectl apply --namespace rostra -f -
        released clients | kubectl apply --namespace rostra -f -
    """)
    operator.wait_for_pods()
    operator.put("installed")


def the_chart_takes_them_over(operator: Operator) -> None:
    def volumes() -> set[str]:
        return {claim["spec"]["volumeName"] for claim in operator.cluster.get("pvc", "-n", "rostra")["items"]}

    before, addresses = (operator.cluster_id(), volumes()), set(operator.server_addresses().values())
    values = f"-f {CHART}/from-manifests.yaml"
    operator.shell(f"helm template rostra {CHART} -n rostra {values} | kubectl apply --dry-run=server -f -")
    operator.helm("install", f"{values} --take-ownership --server-side=false")
    assert (operator.cluster_id(), volumes()) == before
    assert addresses.isdisjoint(operator.server_addresses().values())
    operator.put("moved")
    operator.check_servers_have("installed", "moved")


def _check_work_goes_on(operator: Operator, new_key: str) -> None:
    operator.wait_for_pods()
    operator.put(new_key)
    operator.check_servers_have("installed", new_key)
    servers = sorted(operator.server_addresses().values())
    eventually(lambda: operator.dig_outside("consul.service.consul") == servers, CHANGE_S, "the machine outside has the present servers")
