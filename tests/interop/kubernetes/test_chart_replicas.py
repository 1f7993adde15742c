"""The chart's replicas of DNS and the gateway. ``tests/process/deploy/test_pods.py`` runs their commands."""

import json
import runpy
from pathlib import Path

import pytest

from rostra.cli.acl.programs import LOCAL_AGENT, recipe_of
from rostra.client.settings import AgentAddress
from tests.interop.kubernetes.chart import REPLICAS, pods_in, rendered

POLICY = "--set=networkPolicy.enabled=true,clients.enabled=false"
components = pytest.mark.parametrize("component", ["dns-replica", "gateway-replica"])


def test_replicas_are_off_by_default_and_change_no_other_object():
    before, after = rendered(), rendered(REPLICAS)
    assert {name: after[name] for name in before} == before
    kinds = ("ConfigMap", "Deployment", "PodDisruptionBudget", "Service")
    assert after.keys() - before.keys() == {f"{kind}/rostra-{role}-replica" for kind in kinds for role in ("dns", "gateway")}


@components
def test_the_service_the_budget_and_the_policies_select_the_pods_and_their_ports(component):
    objects = rendered(REPLICAS, POLICY)
    kinds = ("Deployment", "Service", "PodDisruptionBudget", "NetworkPolicy")
    deployment, service, budget, policy = (objects[f"{kind}/rostra-{component}"]["spec"] for kind in kinds)
    assert deployment["selector"] == {"matchLabels": service["selector"]} == budget["selector"] == policy["podSelector"]
    (container,) = deployment["template"]["spec"]["containers"]
    opened = {(port["containerPort"], port.get("protocol", "TCP")) for port in container["ports"]}
    assert {(port["targetPort"], port["protocol"]) for port in service["ports"]} == opened - {(9107, "TCP")}
    assert {(port["port"], port["protocol"]) for rule in policy["ingress"] for port in rule["ports"]} == opened
    at_servers = objects["NetworkPolicy/rostra"]["spec"]["ingress"]
    (rule,) = [rule for rule in at_servers if {"podSelector": deployment["selector"]} in rule["from"]]
    assert [port["port"] for port in rule["ports"]] == [8300, 8303]


def test_the_policy_keeps_pods_from_a_gateway_that_needs_no_token():
    objects = rendered(REPLICAS, POLICY, "--set=security=none,gatewayReplicas.plainHTTP=true")
    (rule,) = objects["NetworkPolicy/rostra-gateway-replica"]["spec"]["ingress"]
    assert [port["port"] for port in rule["ports"]] == [9107]


def test_a_replica_has_only_an_invitation_and_no_lasting_volume():
    pods = pods_in(rendered(REPLICAS, "--set=dnsReplicas.secret=own"))
    for component, name in (("dns-replica", "own"), ("gateway-replica", "rostra-clients")):
        volumes = {volume["name"]: volume for volume in pods[component]["volumes"]}
        assert volumes.keys() == {"config", "secrets", "tmp"}
        assert volumes["secrets"]["secret"]["secretName"] == name
        assert volumes["secrets"]["secret"]["items"] == [{"key": "invite", "path": "invite"}]


@pytest.mark.parametrize(("value", "count"), [("replicas=0", 0), ("replicas=5", 5), ("autoscaled=true", None)])
def test_scaling_restarts_no_pod(value, count):
    name = "Deployment/rostra-dns-replica"
    scaled = rendered(REPLICAS, f"--set=dnsReplicas.{value}")[name]["spec"]
    assert (scaled.get("replicas"), scaled["template"]) == (count, rendered(REPLICAS)[name]["spec"]["template"])


def test_a_deleted_dns_pod_responds_until_its_probe_has_failed():
    objects = rendered(REPLICAS)
    [config] = [json.loads(text) for text in objects["ConfigMap/rostra-dns-replica"]["data"].values() if "leave_drain_time" in text]
    pod = pods_in(objects)["dns-replica"]
    probe = pod["containers"][0]["readinessProbe"]
    drain_s = int(config["performance"]["leave_drain_time"].removesuffix("s"))
    assert probe["periodSeconds"] * (probe.get("failureThreshold", 3) + 1) < drain_s < pod["terminationGracePeriodSeconds"]


@pytest.mark.parametrize("role", ["gateway", "dns"])
def test_strict_readiness_changes_only_the_probe_of_that_role(role):
    name = f"Deployment/rostra-{role}-replica"
    default, strict = rendered(REPLICAS), rendered(REPLICAS, f"--set={role}Replicas.strictReadiness=true")
    assert [key for key in default if default[key] != strict[key]] == [name]
    containers = [each[name]["spec"]["template"]["spec"]["containers"][0] for each in (default, strict)]
    assert [each["readinessProbe"]["httpGet"]["path"] for each in containers] == ["/health/ready", "/health/connected"]


@pytest.mark.parametrize(("roles", "runner"), [("false", "agent"), ("true", "local")])
def test_agentless_values_configure_the_gateways_the_runners_and_their_token(roles, runner):
    def variables(pod, name):
        (container,) = [each for each in pod["containers"] if each["name"] == name]
        return {each["name"]: each.get("value") or each["valueFrom"] for each in container["env"]}

    values = f"--set=servers.roles={roles},gatewayReplicas.clientAddress=peer,externalChecks.allow={{10.244.0.0/16,fd00::/8}}"
    objects = rendered(REPLICAS, values)
    pods = pods_in(objects)
    assert variables(pods["gateway-replica"], "gateway") == {"ROSTRA_AGENTLESS_CLIENT_ADDRESS": "peer"}
    server = variables(pods["server"], runner)
    assert (server["ROSTRA_EXTERNAL_CHECKS_ENABLED"], server["ROSTRA_EXTERNAL_CHECKS_ALLOW"]) == ("true", "10.244.0.0/16,fd00::/8")
    (job,) = [each["spec"]["template"]["spec"] for each in objects.values() if each["kind"] == "Job"]
    created = variables(job, "create")["RUNNERS_TOKEN"]["secretKeyRef"]
    assert server["ROSTRA_EXTERNAL_CHECKS_TOKEN"]["secretKeyRef"] == {**created, "optional": True}
    assert job["containers"][0]["args"][-1] == "runners"


def test_the_runners_token_has_the_rules_of_rostra_grant():
    script = runpy.run_path(str(Path(__file__).parents[3] / "deploy/helm/files/pods_token.py"))
    recipe = recipe_of("external-checks", {"for": "agentless"}, AgentAddress(LOCAL_AGENT, is_tls_required=False))
    assert script["RULES"]["runners"].split() == recipe.rules.split()


@pytest.mark.parametrize(
    ("source", "kind", "policy"),
    [("peer", "LoadBalancer", "Local"), ("peer", "ClusterIP", None), ("X-Forwarded-For", "LoadBalancer", None)],
)
def test_an_external_service_keeps_the_addresses_that_select_virtual_nodes(source, kind, policy):
    objects = rendered(REPLICAS, f"--set=gatewayReplicas.clientAddress={source},gatewayReplicas.service.type={kind}")
    assert objects["Service/rostra-gateway-replica"]["spec"].get("externalTrafficPolicy") == policy
