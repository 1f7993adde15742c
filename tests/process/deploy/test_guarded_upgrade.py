"""A cluster of the last release with access control and encrypted gossip is upgraded server by server, with and without mutual TLS.
Its client agent is not upgraded, and keeps working. At the end, one server goes back."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ...interop.access.agents import GOSSIP_KEY
from ..access.entrances import methods
from ..access.entrances.calls import SERVER_PORT, Caller, Connection, Listener, Outcome
from ..access.entrances.cluster import tls_flag
from ..access.entrances.records import must, new_id
from ..access.guarded import REFUSED, ROOT
from ..harness.defaults import SOON_S
from ..harness.http import index_of
from ..harness.machines import Machine
from ..harness.program import Program, prepared_rostra
from ..tls.pki import Pki
from .load import Load
from .rolling import Rolling, rolling_in

pytestmark = pytest.mark.process

TOKENS = f'initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}"'
GUARDED = [f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}', f"-encrypt={GOSSIP_KEY}"]
RULES = 'key_prefix "" { policy = "write" } service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }'
OPERATOR = 'operator = "write" keyring = "read"'
NOBODY = {"X-Consul-Token": ""}


class Guarded:
    """The servers, and a client agent."""

    def __init__(self, rolling: Rolling, pki: Pki | None) -> None:
        self.rolling = rolling
        self.client = rolling.site.machine("client")
        self._pki = pki
        self._certificate = pki.make("client") if pki else None
        rolling.site.token = ROOT
        if pki:
            self.client.flags.append(tls_flag(pki, self._certificate))
            of_servers = tls_flag(pki, pki.make("server"))
            for server in rolling.servers:
                server.flags.append(of_servers)

    def token(self, name: str, rules: str) -> dict[str, str]:
        """The header for a new token."""
        assert self.client.api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).status_code == 200
        return {"X-Consul-Token": must(self.client.api, f'PUT /v1/acl/token {{"Policies":[{{"Name":"{name}"}}]}}')["SecretID"]}

    def proposals_of_a_stranger(self) -> set[Outcome]:
        """What the servers answer to a caller without a token, who has a client's certificate if there is TLS."""
        words = {"$last_name": "s1", "$last_id": new_id(), "$datacenter": "dc1"}
        authority, outcomes = self._pki.ca_file if self._pki else None, set()
        for server in self.rolling.servers:
            listener = Listener(SERVER_PORT, server.name, f"{server.host}:{server.ports.server}", words, authority, "server.dc1.consul")
            with closing(Connection(listener, Caller("a stranger", certificate=self._certificate))) as connection:
                outcomes.add(connection.ask(methods.proposal(methods.new_token(new_id()))).outcome)
        return outcomes


@pytest.fixture(params=["TLS", "no TLS"])
def guarded(request: pytest.FixtureRequest, tmp_path: Path, last_release: Program) -> Iterator[Guarded]:
    with rolling_in(tmp_path, *GUARDED) as rolling:
        made = Guarded(rolling, Pki(tmp_path / "pki") if request.param == "TLS" else None)
        rolling.start(last_release, rolling.site.machines)
        yield made


def use(client: Machine, name: str, program: dict[str, str], operator: dict[str, str]) -> None:
    """Does at a client agent what programs and operators do. Each request is refused without its token."""

    def ask(method: str, path: str, token: dict[str, str], body: object = None) -> object:
        refused = client.api.ask(method, path, body, headers=NOBODY)
        assert (refused.status_code, "denied" in refused.text) == (500 if "keyring" in path else REFUSED, True), f"{name}: {path}"
        response = client.api.ask(method, path, body, headers=token)
        assert response.status_code == 200, f"{name}: {method} {path}: {response.text}"
        return response.json() if response.content else None

    assert ask("PUT", f"/v1/kv/{name}", program, name) is True
    assert ask("GET", f"/v1/kv/{name}?raw", program) == name
    ask("PUT", "/v1/agent/service/register", program, {"Name": name, "Address": "127.0.0.9"})
    eventually(lambda: client.dns.addresses(f"{name}.service.consul") == ["127.0.0.9"], SOON_S, f"DNS has {name}")
    assert len(ask("GET", "/v1/operator/raft/configuration", operator)["Servers"]) == 3
    eventually(lambda: GOSSIP_KEY in ask("GET", "/v1/operator/keyring", operator)[0]["Keys"], SOON_S, "all members name the key")


def test_servers_are_upgraded_under_writes_and_an_old_client_agent_keeps_working(guarded: Guarded, last_release: Program) -> None:
    cluster, client = guarded.rolling, guarded.client
    program, operator = guarded.token("program", RULES), guarded.token("operator", OPERATOR)

    def replace(server: Machine, version: Program, name: str) -> None:
        """A blocking query waits at the client agent meanwhile, for a key that is written afterwards."""
        path = f"/v1/kv/{name}?raw"
        index = index_of(client.api.get(path, headers=program))
        wait = partial(client.api.get, f"{path}&index={index}&wait=5m", within_s=SOON_S, headers=program)
        woken = pool.submit(wait)
        cluster.replace(server, version, load)
        use(client, name, program, operator)
        response = woken.result(SOON_S)
        if response.status_code == 404:  # the versions describe a token's permissions differently, and such a change ends the wait
            assert index_of(response) == index
            response = wait()
        assert (response.status_code, response.text) == (200, f'"{name}"')

    with ThreadPoolExecutor(1) as pool, Load(cluster.servers) as load:
        use(client, "before", program, operator)
        for server in cluster.leader_last():
            replace(server, prepared_rostra(), f"new-{server.name}")
        eventually(lambda: guarded.proposals_of_a_stranger() == {Outcome.REFUSED}, 10.0, "the servers refuse a stranger")

        first = cluster.leader()
        moved = client.api.ask("POST", "/v1/operator/raft/transfer-leader", headers=operator)
        assert moved.status_code == 200, moved.text
        eventually(lambda: cluster.leader() is not first, SOON_S, "another server leads")
        replace(first, last_release, "back")
        assert first.api.put("/v1/kv/through-the-old-server", "x").json() is True
    assert load.failed + load.losses(cluster.servers) == []
