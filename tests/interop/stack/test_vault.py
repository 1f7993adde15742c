"""Vault keeps its data and its lock in rostra, registers itself there, and makes tokens for its users."""

import signal

import pytest

from tests.support.waiting import eventually

from ...process.harness.http import Api
from .agent import DNS, agent_for, with_and_without_acl
from .isolation import isolated
from .programs import AGENT, LIMIT_S, Vault

pytestmark = pytest.mark.process

SECRET = {"password": "correct horse", "large": "x" * 300_000}


@with_and_without_acl
@isolated
def test_one_of_two_servers_is_active_and_has_the_secrets(has_acl: bool) -> None:
    with agent_for("vault", has_acl) as (api, token), Vault(token) as first, Vault(token, host="127.0.0.3", name="second") as second:
        first.start()
        first.initialize()
        first.unseal()
        first.wait_until_active()
        first.call("POST", "/v1/sys/mounts/secret", {"type": "kv"})
        first.call("PUT", "/v1/secret/db", SECRET)
        second.start()
        second.unseal(like=first)
        wait_for_roles(first, [second.host])
        if has_acl:
            check_secrets_engine(api, first)

        first.call("PUT", "/v1/sys/step-down")
        wait_for_roles(second, [first.host])
        assert second.call("GET", "/v1/secret/db")["data"] == SECRET
        second.call("PUT", "/v1/secret/later", {"a": "b"})

        second.stop(signal.SIGKILL)
        wait_for_roles(first, [])
        assert first.call("LIST", "/v1/secret")["data"]["keys"] == ["db", "later"]

        first.stop()
        eventually(lambda: not DNS.addresses("vault.service.consul"), LIMIT_S, "the service is gone")
        assert "Session" not in api.get("/v1/kv/vault/core/lock").json()[0]


def wait_for_roles(active: Vault, standby: list[str]) -> None:
    active.wait_until_active()

    def in_dns() -> list[list[str]]:
        return [DNS.addresses(f"{tag}.vault.service.consul") for tag in ("active", "standby")]

    eventually(lambda: in_dns() == [[active.host], standby], LIMIT_S, f"DNS names {active.name} as active")


def check_secrets_engine(api: Api, vault: Vault) -> None:
    """Vault makes a token with a policy and identities, and deletes it at the end of its lease."""
    vault.call("POST", "/v1/sys/mounts/consul", {"type": "consul"})
    vault.call("PUT", "/v1/consul/config/access", {"address": AGENT, "token": api.token})
    api.put("/v1/acl/policy", {"Name": "nodes", "Rules": 'node_prefix "" { policy = "read" }'}).raise_for_status()
    role = {"consul_policies": ["nodes"], "service_identities": ["web:dc1"], "node_identities": ["n1:dc1"]}
    vault.call("PUT", "/v1/consul/roles/reader", role)
    lease = vault.call("GET", "/v1/consul/creds/reader")
    headers = {"X-Consul-Token": lease["data"]["token"]}
    token = api.get("/v1/acl/token/self", headers=headers).json()
    assert (token["Policies"][0]["Name"], token["ServiceIdentities"][0]["ServiceName"]) == ("nodes", "web")
    assert api.get("/v1/kv/vault/core/lock", headers=headers).status_code == 403
    vault.call("PUT", "/v1/sys/leases/revoke", {"lease_id": lease["lease_id"], "sync": True})
    assert api.get("/v1/acl/token/self", headers=headers).status_code == 403
