"""Selectors, claims and providers of logins, in a real Consul 1.8.7 and in rostra. Both ask the same small providers."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from rostra.catalog.acl.logins import key_sets
from tests.unit.catalog.acl.logins.credentials import CURVE, STRANGER, pem, signed
from tests.unit.catalog.acl.logins.provider import KEY_SET, key_set, provider, redirect
from tests.unit.gateway.guarded import guarded_gateway

from .acl_server import bootstrap, guarded_consul
from .conftest import Server
from .operators import comparisons

pytestmark = [pytest.mark.interop("consul"), pytest.mark.timeout(300)]

__all__ = ["guarded_consul"]
KEYS = {"JWTValidationPubKeys": [f"# é\n{pem(CURVE)}"]}
REVIEW = "/apis/authentication.k8s.io/v1/tokenreviews"
ACCOUNT = "/api/v1/namespaces/a/serviceaccounts/a"
SELECTORS = (
    "value", "value.a", 'value["a"]', "value.absent", "value.unmapped", "value.a.b", "Value.a", "list", "list.a", "list.absent",
    "list.unmapped", "list.a.b", 'list.a["0"]', "serviceaccount", "serviceaccount.name", "serviceaccount.namespace", "serviceaccount.uid",
    'serviceaccount["name"]', "serviceaccount.Name", "serviceaccount.other", "serviceaccount.name.a", "other",
)  # fmt: skip
VALUES: list[Any] = [
    None, "", "guest", 0, -0.0, 7, 1.9, -1.9, 1e3, 2**53, True, False, [], {}, [None], ["guest"], [1.5, True], [[1]], [{}], {"a": 1},
    [""], ["", "guest"],
]  # fmt: skip
RULES = {
    "s-${value.g}x": "", "other": "value.g != guest", "has": '"g" in value', "lacks": '"g" not in value', "blank": 'value.g == ""',
    "no-guest": "guest not in list.g", "one": '"1" in list.g', "true": "true in list.g", "listed": "g in list", "none": "list.g is empty",
}  # fmt: skip


class Manager:
    """A server with its management token."""

    def __init__(self, server: Server) -> None:
        self._server = server
        self._header = {"X-Consul-Token": bootstrap(server)["SecretID"]}
        self._methods = 0

    def put(self, path: str, body: Any) -> bool:
        return self._server.ask("PUT", f"/v1/acl/{path}", json.dumps(body), self._header).status == 200

    def method(self, config: dict[str, Any], rules: dict[str, str] | None = None, kind: str = "jwt") -> str:
        """Creates an auth method with rules for services, by name and selector. Returns its name."""
        self._methods += 1
        name = f"m{self._methods}"
        assert self.put("auth-method", {"Name": name, "Type": kind, "Config": config}), config
        for service, selector in (rules or {"base": ""}).items():
            assert self.rule(name, service, selector), selector
        return name

    def rule(self, method: str, service: str, selector: str) -> bool:
        return self.put("binding-rule", {"AuthMethod": method, "BindType": "service", "BindName": service, "Selector": selector})

    def log_in(self, method: str, token: str) -> set[str] | str:
        """The services and roles that a login gets, or the text of its refusal."""
        response = self._server.ask("POST", "/v1/acl/login", json.dumps({"AuthMethod": method, "BearerToken": token}))
        if response.status != 200:
            return response.body.decode()
        made = json.loads(response.body)
        return {each["ServiceName"] for each in made.get("ServiceIdentities", ())} | {each["Name"] for each in made.get("Roles", ())}

    def granted(self, method: str, claims: dict[str, Any]) -> set[str]:
        result = self.log_in(method, signed({"iat": int(time.time()), **claims}))
        return set() if isinstance(result, str) else result


class Both:
    """rostra and Consul."""

    def __init__(self, ours: Manager, theirs: Manager) -> None:
        self._managers = (ours, theirs)

    async def each(self, work: Callable[[Manager], Any]) -> list[Any]:
        """The results of rostra and of Consul."""
        return [await asyncio.to_thread(work, manager) for manager in self._managers]

    async def same(self, work: Callable[[Manager], dict[str, Any]]) -> dict[str, Any]:
        ours, theirs = await self.each(work)
        different = [f"{case}: rostra {ours[case]}, consul {theirs[case]}" for case in ours if ours[case] != theirs[case]]
        assert not different, "\n".join(different)
        return dict(ours)


@pytest.fixture(scope="module")
def consul_manager(guarded_consul: Server) -> Manager:
    return Manager(guarded_consul)


@pytest.fixture
async def both(consul_manager: Manager, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Both]:
    monkeypatch.setattr("rostra.gateway.api.acl.logins.MAX_FAILURES", 1000)
    async with guarded_gateway(tmp_path) as world:
        host, _, port = world.role.addresses[0].rpartition(":")
        yield Both(await asyncio.to_thread(Manager, Server(host, int(port))), consul_manager)


def compare_selectors(manager: Manager, kind: str, config: dict[str, Any], logins: list[dict[str, Any]]) -> dict[str, Any]:
    """For each expression: whether it matches each login, or that it is refused."""
    method = manager.method(config, kind=kind)
    texts = [text for selector in SELECTORS for text in comparisons(selector, ("a", "b", ""))]
    accepted = {text: f"s{number}" for number, text in enumerate(texts) if manager.rule(method, f"s{number}", text)}
    granted = [manager.granted(method, claims) for claims in logins]
    assert all("base" in each for each in granted)
    results: dict[str, Any] = {text: [accepted[text] in each for each in granted] if text in accepted else "refused" for text in texts}
    for text in accepted:
        if text.startswith("value") and " matches " in text and " not " not in text:
            # For a value that is absent, Consul finds every pattern, and rostra none. Only the first login has the value "a".
            results[text] = "accepted" if "absent" in text or "unmapped" in text else results[text][0]
    return results


async def test_every_operator_on_every_level_of_a_jwt_selects_the_same(both: Both) -> None:
    config = {**KEYS, "ClaimMappings": {"a": "a", "absent": "absent"}, "ListClaimMappings": {"l": "a", "absent": "absent"}}
    logins: list[dict[str, Any]] = [{"a": "a", "l": ["a"]}, {"a": "", "l": []}, {"a": None, "l": None}, {}]
    results = await both.same(lambda manager: compare_selectors(manager, "jwt", config, logins))
    assert results['"a" in value'] == results["list is not empty"] == [True, True, False, False]


async def test_kubernetes_selects_the_same_and_names_the_right_that_the_reviewer_lacks(both: Both, tmp_path: Path) -> None:
    async with provider(tmp_path) as api:
        user = {"username": "system:serviceaccount:a:a", "uid": "b"}
        api.pages[REVIEW] = (201, {"kind": "TokenReview", "status": {"authenticated": True, "user": user}})
        api.pages[ACCOUNT] = (200, {"kind": "ServiceAccount", "metadata": {"name": "a", "namespace": "a", "uid": "b"}})
        config = {"Host": api.url, "CACert": "# é\n" + (tmp_path / "certificate.pem").read_text(), "ServiceAccountJWT": signed()}
        results = await both.same(lambda manager: compare_selectors(manager, "kubernetes", config, [{}]))
        assert (results['serviceaccount.uid == "b"'], results['value.a != "a"']) == ([True], "refused")

        reason = 'tokenreviews.authentication.k8s.io is forbidden: User "r" cannot create resource "tokenreviews"'
        api.pages[REVIEW] = (403, {"kind": "Status", "apiVersion": "v1", "status": "Failure", "message": reason, "code": 403})
        for refusal in await both.each(lambda manager: manager.log_in(manager.method(config, kind="kubernetes"), signed())):
            assert refusal.endswith(reason)


@pytest.mark.parametrize("mappings", ["ClaimMappings", "ListClaimMappings"])
async def test_claims_of_every_type_are_the_same_by_name_and_by_pointer(both: Both, mappings: str) -> None:
    builders: dict[str, Callable[[Any], dict[str, Any]]] = {
        "g": lambda value: {"g": value},
        "/g/0": lambda value: {"g": [value]},
        "/g/1": lambda value: {"g": [value]},
        "/g/1/a/0": lambda value: {"g": [0, {"a": [value]}]},
        "/a~1b/~0/~01/0": lambda value: {"a/b": {"~": {"~1": {"0": value}}}},
    }
    rules = {name: selector for name, selector in RULES.items() if selector or mappings == "ClaimMappings"}

    def work(manager: Manager) -> dict[str, Any]:
        methods = {path: manager.method({**KEYS, mappings: {path: "g"}}, rules) for path in builders}
        return {f"{path} {value!r}": manager.granted(methods[path], build(value)) for path, build in builders.items() for value in VALUES}

    results = await both.same(work)
    assert ("other" if mappings == "ClaimMappings" else "no-guest") in results["/g/0 7"] - results["/g/0 'guest'"]


async def test_a_claim_of_another_shape_is_absent_in_consul_and_grants_nothing_here(both: Both) -> None:
    config, rules = {**KEYS, "ClaimMappings": {"/g/0": "g"}}, {"base": "", "other": "value.g != guest"}
    assert await both.each(lambda manager: manager.granted(manager.method(config, rules), {"g": "guest"})) == [{"base"}, {"base", "other"}]


async def test_a_large_number_keeps_its_digits_only_here(both: Both) -> None:
    """In Consul, two users with neighbouring numbers as IDs get the same name."""
    config, rules = {**KEYS, "ClaimMappings": {"g": "g"}}, {"u${value.g}": ""}
    names = await both.each(lambda manager: manager.granted(manager.method(config, rules), {"g": 2**53 + 1}))
    assert names == [{f"u{2**53 + 1}"}, {f"u{2**53}"}]


async def test_the_rules_of_nomad_distinguish_services_from_tasks(both: Both) -> None:
    names = ("nomad_namespace", "nomad_job_id", "nomad_task", "nomad_service")
    async with provider() as nomad:
        nomad.pages["/.well-known/jwks.json"] = key_set(one=CURVE)
        url = f"{nomad.url}/.well-known/jwks.json"
        config = {"JWKSURL": url, "BoundAudiences": ["consul.io"], "ClaimMappings": {name: name for name in names}}

        def work(manager: Manager) -> dict[str, Any]:
            method = manager.method(config, {"${value.nomad_service}": '"nomad_service" in value'})
            assert manager.put("role", {"Name": "nomad-default-tasks"})
            tasks = {"BindType": "role", "BindName": "nomad-${value.nomad_namespace}-tasks", "Selector": '"nomad_service" not in value'}
            assert manager.put("binding-rule", {"AuthMethod": method, **tasks})
            claims = {"aud": "consul.io", "nomad_namespace": "default", "nomad_job_id": "job"}
            return {name: manager.granted(method, {**claims, name: "web"}) for name in ("nomad_service", "nomad_task")}

        assert await both.same(work) == {"nomad_service": {"web"}, "nomad_task": {"nomad-default-tasks"}}


async def test_both_get_their_keys_from_the_same_providers(both: Both, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_sets, "MIN_FETCH_INTERVAL_S", 0.0)
    async with provider() as plain, provider(tmp_path) as secure:
        authority = "# Főtanúsítvány\n" + (tmp_path / "certificate.pem").read_text()
        secure.types["/keys"] = KEY_SET
        secure.pages["/keys"] = key_set(one=CURVE)
        secure.pages["/many"] = key_set(**{f"k{number}": STRANGER for number in range(40)}, one=CURVE)
        discovery = {"issuer": secure.url, "jwks_uri": f"{secure.url}/keys", "id_token_signing_alg_values_supported": ["ES256"]}
        secure.pages["/.well-known/openid-configuration"] = (200, discovery)
        plain.pages["/moved"] = redirect(f"{secure.url}/keys", 301)
        configs: dict[str, dict[str, Any]] = {
            url: {"JWKSURL": url, "JWKSCACert": authority} for url in (f"{secure.url}/keys", f"{secure.url}/many", f"{plain.url}/moved")
        }
        configs["discovery"] = {"OIDCDiscoveryURL": secure.url, "OIDCDiscoveryCACert": authority, "JWTSupportedAlgs": ["ES256"]}
        token = signed({"iss": secure.url, "iat": int(time.time()), "exp": int(time.time()) + 600}, headers={"kid": "one"})
        results = await both.same(lambda manager: {name: manager.log_in(manager.method(each), token) for name, each in configs.items()})
        assert all(result == {"base"} for result in results.values())

        def change_key(manager: Manager) -> list[set[str] | str]:
            plain.pages["/keys"] = key_set(one=CURVE)
            method = manager.method({"JWKSURL": f"{plain.url}/keys"})
            before = manager.log_in(method, signed(headers={"kid": "one"}))
            plain.pages["/keys"] = key_set(one=STRANGER)
            return [before, manager.log_in(method, signed(key=STRANGER, headers={"kid": "one"}))]

        assert await both.each(change_key) == [[{"base"}] * 2] * 2
