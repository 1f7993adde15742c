"""People log in with Vault as their provider, at a secure cluster."""

from urllib.parse import urlsplit

import pytest

from ..stack.agent import cluster_of_init
from ..stack.isolation import isolated
from ..stack.programs import Vault

pytestmark = pytest.mark.process

BACK = "http://localhost:8550/oidc/callback"
PROVIDER = "/v1/identity/oidc/provider/company"
TEMPLATE = '{"username": {{identity.entity.name}}, "groups": {{identity.entity.groups.names}}}'


@isolated
def test_the_history_names_a_person_of_vault_a_program_of_grant_and_the_first_token() -> None:
    with cluster_of_init() as cluster, Vault() as vault:
        vault.start_in_memory()
        vault.http.headers["X-Vault-Token"] = vault.root
        vault.call("POST", "/v1/sys/auth/userpass", {"type": "userpass"})
        vault.call("POST", "/v1/auth/userpass/users/ada", {"password": "of ada"})
        ada = vault.call("POST", "/v1/auth/userpass/login/ada", {"password": "of ada"})["auth"]
        vault.call("POST", f"/v1/identity/entity/id/{ada['entity_id']}", {"name": "ada"})
        vault.call("POST", "/v1/identity/group", {"name": "ops", "member_entity_ids": [ada["entity_id"]]})
        vault.call("POST", "/v1/identity/oidc/scope/person", {"template": TEMPLATE})
        vault.call("POST", "/v1/identity/oidc/client/rostra", {"redirect_uris": [BACK], "assignments": ["allow_all"]})
        client = vault.call("GET", "/v1/identity/oidc/client/rostra")["data"]
        vault.call("POST", PROVIDER, {"allowed_client_ids": [client["client_id"]], "scopes_supported": ["person"]})

        api, issuer = cluster.client.api, f"http://{vault.host}:8200{PROVIDER}"
        config = {
            "OIDCDiscoveryURL": issuer,
            "OIDCClientID": client["client_id"],
            "OIDCClientSecret": client["client_secret"],
            "AllowedRedirectURIs": [BACK],
            "OIDCScopes": ["person"],
            "ClaimMappings": {"username": "user", "email": "email"},  # it has no address, so UserInfo is asked
            "ListClaimMappings": {"groups": "groups"},
        }
        method = {"Name": "vault", "Type": "oidc", "TokenNameFormat": "${value.user}", "Config": config}
        rule = {"AuthMethod": "vault", "BindType": "policy", "BindName": "ops", "Selector": "ops in list.groups and value.email != guest"}
        policy = {"Name": "ops", "Rules": 'key_prefix "" { policy = "write" }'}
        for kind, record in (("policy", policy), ("auth-method", method), ("binding-rule", rule)):
            api.put(f"/v1/acl/{kind}", record).raise_for_status()

        login = {"AuthMethod": "vault", "ClientNonce": "mine"}
        url = api.ask("POST", "/v1/acl/oidc/auth-url", {**login, "RedirectURI": BACK}).json()["AuthURL"]
        vault.http.headers["X-Vault-Token"] = ada["client_token"]
        response = vault.call("GET", f"{PROVIDER}/authorize?{urlsplit(url).query}")  # what Vault's own page asks
        login |= {"State": response["state"], "Code": response["code"], "Iss": ""}
        token = api.ask("POST", "/v1/acl/oidc/callback", login).raise_for_status().json()
        assert "token request: 400 Bad Request: invalid_grant" in api.ask("POST", "/v1/acl/oidc/callback", login).text

        api.put("/v1/operator/kv-history/vault/").raise_for_status()
        for number, secret in enumerate((api.token, cluster.grant("vault").token, token["SecretID"])):
            api.ask("PUT", "/v1/kv/vault/key", number, headers={"X-Consul-Token": secret}).raise_for_status()
        authors = [each["Author"] for each in api.get("/v1/kv-history/vault/key").json()["Versions"]]
        assert [each["Name"] for each in authors] == ["ada", "vault", "admin.env"]
        assert authors[0]["Account"] == f"{issuer}#{ada['entity_id']}"
