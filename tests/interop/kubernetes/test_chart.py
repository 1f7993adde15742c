"""The chart is taken by the real Helm, the real API server, and rostra's own command line. No pod runs."""

import asyncio
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
import yaml

from rostra.agent.tls.authority import make_authority, make_certificate
from rostra.common.kubernetes.stateful_set import is_scaled_away
from rostra.config import load
from rostra.config.load import Loaded
from rostra.config.values import ALL_ROLES
from rostra.version import VERSION
from tests.interop.kubernetes.api_server import ADMIN, READER, ApiServer
from tests.interop.kubernetes.chart import CHART, NAMESPACE, REPLICAS, SERVERS, Objects, helm, objects_in, pods_in, rendered, started
from tests.process.harness.program import this_rostra
from tests.support.waiting import eventually

MANIFESTS_COMMIT = "3bb9a2a"
"""Version 0.3.0, the last one with manifests."""
OPEN = f"--values={CHART / 'from-manifests.yaml'}"
OLDER_CHARTS = {"0.4.0": "a5ddf556", "0.5.0": "944c7a21", "0.6.0": "385e6b1e"}
OF_PODS = {
    "podLabels": {"tier": "base", "app.kubernetes.io/name": "other"},
    "extraEnv": [{"name": "NO_PROXY", "value": "10.0.0.0/8"}],
    "extraEnvFrom": [{"configMapRef": {"name": "tracing"}}],
    "podSecurityContext": {"runAsUser": 1000680000, "runAsGroup": 7, "fsGroup": 7, "seccompProfile": {"type": "RuntimeDefault"}},
    "containerSecurityContext": {"runAsNonRoot": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
}
EVERYTHING = {
    "commonLabels": {"team": "platform"},
    "clusterDomain": "k8s.example",
    "service": {"type": "LoadBalancer", "annotations": {"example.org/internal": "true"}},
    "ingress": {"enabled": True, "className": "traefik", "hosts": ["rostra.example"], "tls": [{"secretName": "public"}]},
    "image": {"repository": "registry.example:5000/rostra", "tag": "1", "pullSecrets": ["pull"]},
    "extraConfig": 'log_level = "warn"\ndns_config { node_ttl = "5s" }',
    "servers": {
        **OF_PODS,
        "replicas": 5,
        "certificateNames": ["rostra.example"],
        "plainHTTP": True,
        "storage": {"size": "50Gi", "className": "fast"},
        "serviceAccountName": "backups",
        "extraConfig": {"log_level": "error", "raft_first_index": 1000000000},
        "extraVolumes": [{"name": "more", "persistentVolumeClaim": {"claimName": "more"}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "podAnnotations": {"example.org/scrape": "true"},
        "priorityClassName": "high",
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "servers", "operator": "Exists"}],
        "affinity": {"podAntiAffinity": {}},
        "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": {}}],
    },
    "clients": {**OF_PODS, "registerPods": True, "createPodsToken": True, "dataPath": "/srv/rostra", "nodeSelector": {"agent": "yes"}},
    "gatewayReplicas": {**OF_PODS, "enabled": True, "plainHTTP": True, "service": {"type": "LoadBalancer"}},
    "dnsReplicas": {**OF_PODS, "enabled": True, "autoscaled": True, "service": {"clusterIP": "10.0.0.54"}},
    "backups": {"to": "s3://example/rostra", "secret": "s3"},
    "dns": {"clusterIP": "10.0.0.53", "type": "NodePort"},
    "networkPolicy": {"enabled": True, "agents": ["10.1.0.0/24", "fd00::/64"]},
}
VARIANTS = {
    "default": (),
    "kind": ("--set=servers.replicas=1,clients.enabled=false,ui=false",),
    "roles": ("--set=servers.roles=true,backups.to=s3://example/rostra,backups.secret=s3",),
    "host network": ("--set=servers.hostNetwork=true,servers.roles=true,servers.plainHTTP=true",),
    "pods": ("--set=clients.registerPods=true",),
    "etcd": ("--set=servers.etcd.endpoints={etcd-0.etcd:2379},servers.etcd.secret=etcd,servers.roles=true",),
    "etcd with a user": ("--set=servers.etcd.endpoints={https://etcd-0.etcd},servers.etcd.secret=etcd,servers.etcd.user=rostra",),
    "own files": ("--set=security=own,servers.etcd.endpoints={etcd-0.etcd:2379},servers.replicas=2", REPLICAS),
    "restore": ("--set=servers.replicas=1,servers.roles=true,backups.restoreFrom=s3://example/rostra",),
    "replicas": (REPLICAS,),
    "open": (OPEN, REPLICAS, "--set=gatewayReplicas.plainHTTP=true"),
    "everything": (f"--set-json={json.dumps(EVERYTHING)}",),
}
variants = pytest.mark.parametrize("variant", VARIANTS)
type Secrets = dict[str, dict[str, str]]


def objects_of(variant: str) -> Objects:
    return rendered(*VARIANTS[variant])


def path_of(item: Any, namespace: str) -> str:
    group = "/api/v1" if item["apiVersion"] == "v1" else f"/apis/{item['apiVersion']}"
    plural = re.sub("ys$", "ies", f"{item['kind'].lower()}s").replace("sss", "sses")
    return f"{group}/{plural}" if item["kind"].startswith("Cluster") else f"{group}/namespaces/{namespace}/{plural}"


@pytest.fixture(scope="module")
def cluster(api_server: ApiServer) -> ApiServer:
    """The API server warns of each pod in the chart's namespace that is not ``restricted``."""
    api_server.create("/api/v1/namespaces", NAMESPACE, metadata={"labels": {"pod-security.kubernetes.io/warn": "restricted"}})
    return api_server


def test_helm_finds_no_fault_and_the_version_is_this_one() -> None:
    done = helm("lint", "--strict", str(CHART))
    assert done.returncode == 0, done.stdout
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (VERSION, VERSION)
    assert {each["image"] for pod in pods_in(rendered()).values() for each in pod["containers"]} == {f"rostra:{VERSION}"}


def test_the_same_values_give_the_same_objects() -> None:
    """Argo CD renders without a cluster, and again at each poll. That counts as an install, even if it is an upgrade."""
    unsteady = re.compile(r"\{\{[^}]*\b(lookup|rand[A-Z]\w+|uuidv4|now|gen[A-Z]\w+)\b")
    found = [each[0] for file in (CHART / "templates").iterdir() for each in unsteady.finditer(file.read_text())]
    assert sorted(each.split()[1] for each in found) == ["$running"]
    assert rendered() == rendered("--set", "servers.leaveOnScaleDown=true")


@variants
def test_the_api_server_takes_each_object_and_only_pods_in_the_machines_network_are_not_restricted(
    cluster: ApiServer, variant: str
) -> None:
    for name, item in objects_of(variant).items():
        response = cluster.api.post(path_of(item, NAMESPACE), json=item, params={"dryRun": "All", "fieldValidation": "Strict"})
        assert response.is_success, f"{name}: {response.text}"
        is_privileged = name == "DaemonSet/rostra-client" or (name, variant) == ("StatefulSet/rostra-server", "host network")
        assert ["PodSecurity" in each for each in response.headers.get_list("Warning")] == [True] * is_privileged, (name, response.headers)


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ("server.replicas=3", "'server'"),
        ("servers.replica=3", "'replica'"),
        ("servers.replicas=0", "/servers/replicas"),
        ("servers.roles=yes", "/servers/roles"),
        ("servers.storage.size=10", "/servers/storage/size"),
        ("security=off", "/security"),
        ("clients.dataPath=/var", "/clients/dataPath"),
        ("backups.to=gs://bucket", "/backups/to"),
        ("networkPolicy.agents={10.0.0.1}", "/networkPolicy/agents/0"),
        ("servers.etcd.endpoints={etcd}", "servers.etcd.secret: "),
        ("servers.etcd.secret=etcd", "servers.etcd.secret: "),
        ("security=own,servers.etcd.endpoints={etcd},servers.etcd.user=rostra", "servers.etcd.user: "),
        ("clients.secret=rostra-servers", "clients.secret: "),
        ("clients.registerPods=true,clients.enabled=false", "clients.registerPods: "),
        ("networkPolicy.enabled=true", "networkPolicy.agents: "),
        ("networkPolicy.enabled=true,servers.hostNetwork=true", "networkPolicy.enabled: "),
        ("backups.restoreFrom=s3://example", "backups.restoreFrom: one server"),
        ("backups.restoreFrom=s3://example,servers.replicas=1,security=own", "backups.restoreFrom: requires security: init"),
        ("backups.restoreFrom=/backups,servers.replicas=1", "backups.restoreFrom: this directory"),
        ("backups.restoreFrom=backups,servers.replicas=1", "/backups/restoreFrom"),
        ("clients.createPodsToken=true", "clients.createPodsToken: "),
        ("security=own,servers.certificateNames={a.example}", "servers.certificateNames: "),
        ("ingress.enabled=true", "ingress.hosts: "),
        ("security=none,service.type=NodePort", "servers.plainHTTP: "),
        ("dnsReplicas.replicas=-1", "/dnsReplicas/replicas"),
        ("dnsReplicas.plainHTTP=true", "dnsReplicas.plainHTTP: "),
        ("dnsReplicas.enabled=true,dnsReplicas.secret=rostra-servers", "dnsReplicas.secret: "),
        ("gatewayReplicas.enabled=true,security=none", "gatewayReplicas.plainHTTP: "),
        ("backups.secret=s3", "backups.secret: "),
        ("backups.to=/var/lib/rostra-backups", "backups.to: "),
    ],
)
def test_a_wrong_value_is_refused_by_its_name(values: str, named: str) -> None:
    done = helm("template", str(CHART), "--set", values)
    assert done.returncode != 0
    assert named in done.stderr


@pytest.fixture(scope="module")
def secrets(tmp_path_factory: pytest.TempPathFactory) -> Secrets:
    """For each ``security``. Both Secrets have all files of ``rostra init``, as after ``--from-file secrets/``."""
    directory = tmp_path_factory.mktemp("secrets")
    assert this_rostra().run(directory, "init", "-servers", SERVERS, str(directory / "made")).returncode == 0
    files = {file.name: file.read_text() for file in (directory / "made").iterdir()}
    now = datetime.now(UTC)
    authority = make_authority(now, 1)
    own = make_certificate(authority, "server", now, 1, ["server.dc1.consul"], [])
    files |= {"ca.pem": authority.certificate.decode(), "cert.pem": own.certificate.decode(), "key.pem": own.key.decode()}
    key, token = "cg8StVXbQJ0gPvMd9o7yrg==", "7c4d8b1e-52a3-4f0e-9a77-0b6f3c1d2e45"
    files["secrets.hcl"] = f'encrypt = "{key}"\nacl {{ tokens {{ agent = "{token}" }} }}'
    others = {"rostra-gossip": {"gossip.json": json.dumps({"encrypt": key})}, "rostra-pods": {"token": token}}
    others["etcd"] = {"ca.crt": files["ca.pem"], "tls.crt": files["cert.pem"], "tls.key": files["key.pem"], "password": "word"}
    return {"rostra-servers": files, "rostra-clients": files, **others}


def agents(variant: str, secrets: Secrets, directory: Path) -> Iterator[tuple[str, Any, Loaded]]:
    """Yields the component, each of its containers, and the settings that rostra starts with there."""
    objects = objects_of(variant)
    for component, pod in pods_in(objects).items():
        replacements = {path: f"{directory}/{component}{path}" for path in ("/etc/rostra.d", "/run/secrets")}
        for container in pod["containers"]:
            start = started(
                objects, pod, container, secrets, "rostra-server-0" if component == "server" else "node-0", "10.1.0.7"
            ).replaced(replacements)
            start.write_files()
            role, *words = start.arguments
            yield component, container, load(words, start.environment, role=None if role == "agent" else role)


@variants
def test_rostra_takes_each_command_line_and_opens_the_ports_that_the_pod_names(variant: str, secrets: Secrets, tmp_path: Path) -> None:
    keys = {"serf-lan": "serf_lan", "serf-lan-udp": "serf_lan", "dns-tcp": "dns", "dns-udp": "dns"}
    for component, container, loaded in agents(variant, secrets, tmp_path):
        expected = ["metrics_addr: .* is accessible without a token", "this is the only server"]
        if variant == "open":
            expected.append("neither encrypted nor authenticated")
        elif component == "client" or variant in ("host network", "everything"):
            expected.append("not encrypted: anyone who can read its traffic")
        assert [warning for warning in loaded.warnings if not re.search("|".join(expected), warning)] == [], (component, container["name"])
        assert loaded.values["server"] is (component == "server")
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        probes = [container[probe]["httpGet"] for probe in ("readinessProbe", "livenessProbe", "startupProbe")]
        ready = "/health/ready" if component.endswith("-replica") else "/health/ready?voter"
        assert [probe["path"] for probe in probes] == [ready, "/health/live", "/health/live"]
        (metrics,) = {probe["port"] for probe in probes}
        assert loaded.values["metrics_addr"] in {f"{host}:{ports[metrics]}" for host in ("0.0.0.0", "10.1.0.7")}
        del ports[metrics]
        assert ports == {name: loaded.values[f"ports.{keys.get(name, name)}"] for name in ports}


@pytest.mark.parametrize("variant", sorted(VARIANTS.keys() - {"open"}))
def test_every_agent_demands_tokens_and_certificates(variant: str, secrets: Secrets, tmp_path: Path) -> None:
    for component, _, loaded in agents(variant, secrets, tmp_path):
        assert (loaded.values["acl.enabled"], loaded.values["acl.default_policy"]) == (True, "deny"), component
        assert loaded.values["tls.internal_rpc.verify_incoming"], component
        assert loaded.values["tls.internal_rpc.verify_server_hostname"], component


def test_a_client_gets_only_the_invitation_and_does_not_leave_at_a_restart(secrets: Secrets, tmp_path: Path) -> None:
    (loaded,) = [loaded for component, _, loaded in agents("default", secrets, tmp_path) if component == "client"]
    assert not loaded.settings.join.leave_on_terminate
    assert [file.name for file in (tmp_path / "client/run/secrets/rostra").iterdir()] == ["invite"]
    assert [file.name for file in (tmp_path / "server/run/secrets/rostra").iterdir()] == ["cluster.json"]


def test_extra_configuration_overrides_and_the_servers_own_comes_last(secrets: Secrets, tmp_path: Path) -> None:
    values = {component: loaded.values for component, _, loaded in agents("everything", secrets, tmp_path)}
    assert (values["client"]["log_level"], values["server"]["log_level"]) == ("warn", "error")
    assert (values["server"]["raft_first_index"], values["server"]["backup.to"]) == (1000000000, "s3://example/rostra")


def test_a_changed_configuration_rolls_only_the_pods_that_read_it() -> None:
    before, after = rendered(), rendered("--set=servers.extraConfig.log_level=debug")
    assert [name for name in before if before[name] != after[name]] == ["ConfigMap/rostra-server", "StatefulSet/rostra-server"]


@pytest.mark.parametrize("variant", ["default", "roles", "etcd"])
def test_the_step_from_a_restore_to_three_servers_restarts_no_pod(variant: str) -> None:
    before, after = rendered(*VARIANTS[variant], "--set=servers.replicas=1,backups.restoreFrom=s3://example/rostra"), objects_of(variant)
    workloads = [name for name in after if "template" in after[name].get("spec", {})]
    assert [before[name]["spec"]["template"] for name in workloads] == [after[name]["spec"]["template"] for name in workloads]
    assert before["ConfigMap/rostra-server"] != after["ConfigMap/rostra-server"]


def test_the_container_that_reads_a_backup_has_its_key_and_the_login_for_s3() -> None:
    containers = pods_in(objects_of("roles"))["server"]["containers"]
    (reader,) = [each for each in containers if any(mount["name"] == "restore" for mount in each["volumeMounts"])]
    assert (reader["name"], reader["envFrom"]) == ("gossip", [{"secretRef": {"name": "s3"}}])


def test_values_without_restore_from_give_the_same_objects() -> None:
    """After ``helm upgrade --reuse-values`` from version 0.4, the defaults of this chart are missing."""
    assert rendered("--set=backups.restoreFrom=null") == rendered()


@variants
def test_services_lead_to_ports_of_the_servers_and_only_the_pods_user_reads_secrets(variant: str) -> None:
    objects = objects_of(variant)
    pods = pods_in(objects)
    opened = {(port["containerPort"], port.get("protocol")) for each in pods["server"]["containers"] for port in each["ports"]}
    for service in ("rostra", "rostra-server", "rostra-dns"):
        ports = objects[f"Service/{service}"]["spec"]["ports"]
        assert {(port.get("targetPort", port["port"]), port.get("protocol")) for port in ports} <= opened
    for pod in pods.values():
        assert {volume["secret"]["defaultMode"] for volume in pod["volumes"] if "secret" in volume} == {0o440}
        assert pod["securityContext"]["fsGroup"] == pod["securityContext"]["runAsGroup"]


def test_a_server_in_the_machines_network_leaves_room_for_the_client() -> None:
    pods = pods_in(objects_of("host network")).values()
    first, second = ({port["containerPort"] for each in pod["containers"] for port in each["ports"]} for pod in pods)
    assert first & second == set()


def test_the_network_policy_lets_agents_reach_every_port_of_a_server() -> None:
    objects = objects_of("everything")
    rules = [rule for rule in objects["NetworkPolicy/rostra"]["spec"]["ingress"] if {"ipBlock": {"cidr": "10.1.0.0/24"}} in rule["from"]]
    ranges = [port for rule in rules for port in rule["ports"]]
    allowed = {(number, each["protocol"]) for each in ranges for number in range(each["port"], each.get("endPort", each["port"]) + 1)}
    (container,) = pods_in(objects)["server"]["containers"]
    assert (8303, "TCP") in {(port["containerPort"], port.get("protocol", "TCP")) for port in container["ports"]} <= allowed


def test_clients_that_register_pods_may_only_list_and_watch(cluster: ApiServer, secrets: Secrets, tmp_path: Path) -> None:
    objects = objects_of("pods")
    for name in (f"ClusterRole/rostra-client-{NAMESPACE}", f"ClusterRoleBinding/rostra-client-{NAMESPACE}"):
        assert cluster.api.post(path_of(objects[name], NAMESPACE), json=objects[name]).is_success
    pod = pods_in(objects)["client"]
    assert pod["automountServiceAccountToken"]
    user = {"Impersonate-User": f"system:serviceaccount:{NAMESPACE}:{pod['serviceAccountName']}"}
    paths = ("/api/v1/services", "/apis/discovery.k8s.io/v1/endpointslices", "/api/v1/secrets", "/api/v1/pods")
    eventually(lambda: cluster.api.get(paths[0], headers=user).is_success, 30, "the API server applies the binding")
    assert [cluster.api.get(path, headers=user).status_code for path in paths] == [200, 200, 403, 403]
    (values,) = [loaded.values for component, _, loaded in agents("pods", secrets, tmp_path) if component == "client"]
    assert [values[f"kubernetes.{key}"] for key in ("enabled", "node", "token")] == [True, "node-0", secrets["rostra-pods"]["token"]]


def test_the_chart_takes_over_the_objects_of_the_manifests(api_server: ApiServer) -> None:
    """The API server refuses a change of the selector or the claims, and the same StatefulSet keeps its volumes."""
    files = [f"{MANIFESTS_COMMIT}:deploy/kubernetes/{name}.yaml" for name in ("servers", "clients", "network-policy")]
    shown = [subprocess.run(["git", "-C", str(CHART), "show", file], capture_output=True, text=True, check=False) for file in files]
    if any(each.returncode for each in shown):
        pytest.skip(f"the commit {MANIFESTS_COMMIT} is not in this repository")
    old, namespace, api = objects_in("---\n".join(each.stdout for each in shown)), "chart-adopted", api_server.api
    api_server.create("/api/v1/namespaces", namespace)
    for item in old.values():
        assert api.post(path_of(item, namespace), json=item, params={"fieldManager": "kubectl-client-side-apply"}).is_success

    def present() -> Objects:
        return {name: api.get(f"{path_of(item, namespace)}/{item['metadata']['name']}").json() for name, item in old.items()}

    def run(action: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return helm(action, "rostra", str(CHART), "-n", namespace, "--kubeconfig", api_server.kubeconfig({"token": ADMIN}), OPEN, *flags)

    before = present()
    done = run("install", "--take-ownership", "--server-side=false")
    assert done.returncode == 0, done.stderr
    assert "WARNING: this cluster is not secured" in done.stdout
    after = present()
    assert [each["metadata"]["uid"] for each in after.values()] == [each["metadata"]["uid"] for each in before.values()]
    assert after["Service/rostra"]["spec"] == before["Service/rostra"]["spec"]
    for component, pod in pods_in(after).items():
        wanted = pods_in(rendered(OPEN))[component]
        assert {volume["name"] for volume in pod["volumes"]} == {volume["name"] for volume in wanted["volumes"]}
        assert [each["args"] for each in pod["containers"]] == [each["args"] for each in wanted["containers"]]
    assert [each["hostPath"]["path"] for each in pods_in(after)["client"]["volumes"] if "hostPath" in each] == ["/var/lib/rostra"]

    done = run("upgrade", "--set=servers.roles=true")
    assert done.returncode == 0, done.stderr
    assert {each["name"] for each in pods_in(present())["server"]["containers"]} == set(ALL_ROLES)


@pytest.mark.parametrize("commit", OLDER_CHARTS.values(), ids=list(OLDER_CHARTS))
def test_an_upgrade_from_an_older_chart_keeps_its_values_and_takes_new_ones(api_server: ApiServer, tmp_path: Path, commit: str) -> None:
    """With ``--reuse-values``, the defaults are those of the old chart. The API server refuses a change of selectors or claims."""
    old, namespace = tmp_path / "old.tgz", f"chart-upgraded-{commit}"
    archive = ["git", "archive", "--prefix=rostra/", f"--output={old}", f"{commit}:deploy/helm"]
    if subprocess.run(archive, cwd=CHART.parents[1], capture_output=True, check=False).returncode:
        pytest.skip(f"the commit {commit} is not in this repository")
    at, labels = ("-n", namespace, "--kubeconfig", api_server.kubeconfig({"token": ADMIN})), "--set=commonLabels.team=platform"
    for words in (("install", "rostra", str(old), "--create-namespace"), ("upgrade", "rostra", str(CHART), "--reuse-values", labels)):
        done = helm(*words, *at)
        assert done.returncode == 0, done.stderr
    had_role = "Role/rostra-server" in objects_in(helm("get", "manifest", "rostra", "--revision=1", *at).stdout)
    as_before = rendered("-n", namespace, labels, f"--set=servers.leaveOnScaleDown={json.dumps(had_role)}")
    assert objects_in(helm("get", "manifest", "rostra", *at).stdout) == as_before
    done = helm("upgrade", "rostra", str(CHART), "--reset-values", labels, *at)
    assert done.returncode == 0, done.stderr
    assert objects_in(helm("get", "manifest", "rostra", *at).stdout) == as_before
    done = helm("upgrade", "rostra", str(CHART), "--reuse-values", REPLICAS, "--set=servers.leaveOnScaleDown=true", *at)
    assert "get service rostra-dns-replica " in done.stdout, done.stderr
    assert objects_in(helm("get", "manifest", "rostra", *at).stdout) == rendered("-n", namespace, labels, REPLICAS)


def test_installing_and_upgrading_need_no_permission_to_list(api_server):
    """The installer may list only Secrets, in which Helm stores releases."""
    namespace = "chart-few-rights"
    api_server.create("/api/v1/namespaces", namespace)
    rbac = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}"
    rules = [
        {"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "create", "update", "patch"]},
        {"apiGroups": [""], "resources": ["secrets"], "verbs": ["list"]},
    ]
    api_server.create(f"{rbac}/roles", "helm", rules=rules)
    api_server.create(
        f"{rbac}/rolebindings", "helm", roleRef={"kind": "Role", "name": "helm"}, subjects=[{"kind": "User", "name": "reader"}]
    )
    at = ("-n", namespace, "--kubeconfig", api_server.kubeconfig({"token": READER}))
    eventually(lambda: helm("list", *at).returncode == 0, 20, "the role applies")
    for command in ("install", "upgrade"):
        done = helm(command, "rostra", str(CHART), *at)
        assert done.returncode == 0, done.stderr
        assert "ConfigMap/rostra-server" in objects_in(helm("get", "manifest", "rostra", *at).stdout)


def test_the_chart_is_a_dependency_with_a_condition(tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts" / "rostra")
    needs = [{"name": "rostra", "version": VERSION, "condition": "rostra.enabled"}]
    (tmp_path / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": needs}))
    done = helm("template", "rostra", str(tmp_path), "-n", NAMESPACE, "--set=rostra.enabled=true,global.zone=a")
    assert objects_in(done.stdout) == rendered(), done.stderr


def test_null_removes_a_default() -> None:
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    keys = [(part, key) for part in ("servers", "clients") for key, value in values[part].items() if isinstance(value, dict | list)]
    nulls = [f"--set={part}.{key}=null" for part, key in keys if key not in ("storage", "etcd")]
    for pod in pods_in(rendered(*nulls, "--set=backups.to=/var/lib/rostra/saved")).values():
        assert (pod["containers"][0]["resources"], pod.get("tolerations")) == ({}, None)


def test_labels_variables_and_security_contexts_reach_the_pods() -> None:
    objects = objects_of("everything")
    common = {"team": "platform", "app.kubernetes.io/instance": "rostra", "app.kubernetes.io/version": VERSION}
    assert [name for name, item in objects.items() if not common.items() <= item["metadata"]["labels"].items()] == []
    for name in ("StatefulSet/rostra-server", "DaemonSet/rostra-client", "Deployment/rostra-dns-replica"):
        pod = objects[name]["spec"]["template"]
        (container,) = pod["spec"]["containers"]
        assert (common | {"tier": "base", "app.kubernetes.io/name": "rostra"}).items() <= pod["metadata"]["labels"].items()
        assert (container["env"][-1:], container["envFrom"][:1]) == (OF_PODS["extraEnv"], OF_PODS["extraEnvFrom"])
        assert pod["spec"]["securityContext"] == OF_PODS["podSecurityContext"]
        assert container["securityContext"] == OF_PODS["containerSecurityContext"]
    assert "chown 1000680000:7 " in pods_in(objects)["client"]["initContainers"][0]["command"][-1]


def test_the_api_is_published_under_its_names_and_without_dns(secrets: Secrets, tmp_path: Path) -> None:
    objects = objects_of("everything")
    service, (rule,) = objects["Service/rostra"], objects["Ingress/rostra"]["spec"]["rules"]
    assert {"type": service["spec"]["type"], "annotations": service["metadata"]["annotations"]} == EVERYTHING["service"]
    assert [port["name"] for port in service["spec"]["ports"]] == ["https", "http", "grpc"]
    assert rule["http"]["paths"][0]["backend"]["service"] == {"name": "rostra", "port": {"name": "http"}}
    (values,) = [loaded.values for component, _, loaded in agents("everything", secrets, tmp_path) if component == "server"]
    assert {rule["host"], SERVERS, f"rostra.{NAMESPACE}.svc.k8s.example"} <= set(values["certificate_names"])


@pytest.mark.parametrize("variant", ["default", "roles", "replicas"])
def test_the_service_monitor_leads_to_every_container(variant: str) -> None:
    objects = rendered(*VARIANTS[variant], "--set=serviceMonitor.enabled=true,serviceMonitor.labels.release=prometheus")
    monitor, service = objects["ServiceMonitor/rostra"], objects["Service/rostra-metrics"]
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    assert monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
    targets = {port["name"]: port["targetPort"] for port in service["spec"]["ports"]}
    opened = {each["livenessProbe"]["httpGet"]["port"] for pod in pods_in(objects).values() for each in pod["containers"]}
    assert {targets[each["port"]] for each in monitor["spec"]["endpoints"]} == opened


def test_a_server_learns_with_the_charts_role_whether_its_pod_returns(api_server: ApiServer) -> None:
    namespace, api = "chart-scaled", api_server.api
    objects = rendered("-n", namespace)
    api_server.create("/api/v1/namespaces", namespace)
    api_server.create(accounts := f"/api/v1/namespaces/{namespace}/serviceaccounts", "default")
    kubeconfig = api_server.kubeconfig({"token": api_server.create(f"{accounts}/default/token", "default")["status"]["token"]})

    def leaving() -> list[int]:
        return [each for each in (0, 2, 3, 10) if asyncio.run(is_scaled_away(kubeconfig, f"{namespace}/rostra-server", f"pod-{each}"))]

    assert leaving() == []
    for item in (objects[f"{kind}/rostra-server"] for kind in ("Role", "RoleBinding", "StatefulSet")):
        assert api.post(path_of(item, namespace), json=item).is_success
    eventually(lambda: leaving() == [3, 10], 30, "the API server applies the binding")
    objects["Role/rostra-server"]["rules"][0]["resources"].append("statefulsets")
    objects["StatefulSet/rostra-server"]["spec"]["ordinals"] = {"start": 1}
    for item in (objects[f"{kind}/rostra-server"] for kind in ("Role", "StatefulSet")):
        assert api.put(f"{path_of(item, namespace)}/rostra-server", json=item).is_success
    eventually(lambda: leaving() == [0, 10], 30, "the pods count from 1")
    none = {"metadata": {"name": "rostra-server"}, "spec": {"replicas": 0}}
    assert api.put(f"/apis/apps/v1/namespaces/{namespace}/statefulsets/rostra-server/scale", json=none).is_success
    assert leaving() == []
