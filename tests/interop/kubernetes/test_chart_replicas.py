"""The chart's replicas of DNS and the gateway. ``tests/process/deploy/test_pods.py`` runs their commands."""

from __future__ import annotations

import pytest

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
