"""A cluster of the released version with access control and encrypted gossip is upgraded server by server, with and without mutual TLS.
Its client agent is not upgraded, and keeps working. At the end, one server goes back."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.waiting import eventually

from ...interop.access.agents import GOSSIP_KEY
from ..access.entrances import methods
from ..access.entrances.calls import SERVER_PORT, Caller, Connection, Listener, Outcome
from ..access.entrances.cluster import tls_flag
from ..access.entrances.records import must, new_id
from ..access.guarded import REFUSED, ROOT
from ..harness.http import index_of
from ..harness.names import Resolver
from ..harness.program import Program, prepared_rostra
from ..tls.pki import Pki
from .moving import Server
from .previous import NoHistory, commit_of, prepared_version
from .rolling import FIRST_HOST, SETTLED_S, Rolling, Writers

pytestmark = pytest.mark.process

TOKENS = f'initial_management = "{ROOT}" agent = "{ROOT}" dns = "{ROOT}"'
GUARDED = [f'-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {TOKENS} }} }}', f"-encrypt={GOSSIP_KEY}"]
RULES = 'key_prefix "" { policy = "write" } service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }'
OPERATOR = 'operator = "write" keyring = "read"'
NOBODY = {"X-Consul-Token": ""}


@pytest.fixture(scope="module")
def old() -> Program:
    try:
        return prepared_version(commit_of("0.2.0"))
    except NoHistory as error:
        pytest.skip(str(error))


class Upgraded(Rolling):
    """The servers, and a client agent."""

    def __init__(self, directory: Path, pki: Pki | None) -> None:
        self._pki = pki
        self.pool = ThreadPoolExecutor(1)
        self._certificate = pki.make("client") if pki else None
        super().__init__(directory, [*GUARDED, *([tls_flag(pki, pki.make("server"))] if pki else [])], ROOT)
        flags = [*GUARDED, *([tls_flag(pki, self._certificate)] if pki else [])]
        self.client = Server(directory / "client", "client", f"127.0.0.{FIRST_HOST + 3}", self.ports, flags, token=ROOT, is_client=True)

    def start(self, program: Program) -> None:
        self.client.start(self.servers, program)
        super().start(program)
        self.client.wait_until_serving()

    def close(self) -> None:
        self.client.kill()
        super().close()
        self.pool.shutdown()

    def token(self, name: str, rules: str) -> dict[str, str]:
        """The header for a new token."""
        assert self.client.api.put("/v1/acl/policy", {"Name": name, "Rules": rules}).status_code == 200
        return {"X-Consul-Token": must(self.client.api, f'PUT /v1/acl/token {{"Policies":[{{"Name":"{name}"}}]}}')["SecretID"]}

    def proposals_of_a_stranger(self) -> set[Outcome]:
        """What the servers answer to a caller without a token, who has a client's certificate if there is TLS."""
        words = {"$last_name": "s0", "$last_id": new_id(), "$datacenter": "dc1"}
        authority, outcomes = self._pki.ca_file if self._pki else None, set()
        for server in self.servers:
            listener = Listener(SERVER_PORT, server.name, server.raft, words, authority, "server.dc1.consul")
            with closing(Connection(listener, Caller("a stranger", certificate=self._certificate))) as connection:
                outcomes.add(connection.ask(methods.proposal(methods.new_token(new_id()))).outcome)
        return outcomes


@pytest.fixture(params=["TLS", "no TLS"])
def cluster(request: pytest.FixtureRequest, tmp_path: Path, old: Program) -> Iterator[Upgraded]:
    with closing(Upgraded(tmp_path, Pki(tmp_path / "pki") if request.param == "TLS" else None)) as made:
        made.start(old)
        yield made


def use(client: Server, name: str, program: dict[str, str], operator: dict[str, str]) -> None:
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
    resolver = Resolver(client.host, client.ports.dns)
    eventually(lambda: resolver.addresses(f"{name}.service.consul") == ["127.0.0.9"], SETTLED_S, f"DNS has {name}")
    assert len(ask("GET", "/v1/operator/raft/configuration", operator)["Servers"]) == 3
    eventually(lambda: GOSSIP_KEY in ask("GET", "/v1/operator/keyring", operator)[0]["Keys"], SETTLED_S, "all members name the key")


def test_servers_are_upgraded_under_writes_and_an_old_client_agent_keeps_working(cluster: Upgraded, old: Program) -> None:
    client, program, operator = cluster.client, cluster.token("program", RULES), cluster.token("operator", OPERATOR)

    def replace(server: Server, version: Program, name: str) -> None:
        """A blocking query waits at the client agent meanwhile, for a key that is written afterwards."""
        path = f"/v1/kv/{name}?raw"
        index = index_of(client.api.get(path, headers=program))
        woken = cluster.pool.submit(client.api.get, f"{path}&index={index}&wait=5m", within_s=SETTLED_S, headers=program)
        cluster.replace(server, version, load)
        use(client, name, program, operator)
        assert woken.result(SETTLED_S).json() == name

    with Writers(cluster.servers, 2) as load:
        use(client, "before", program, operator)
        assert cluster.proposals_of_a_stranger() == {Outcome.ANSWERED}, "the released version takes this request"
        for server in cluster.leader_last():
            replace(server, prepared_rostra(), f"new-{server.name}")
        eventually(lambda: cluster.proposals_of_a_stranger() == {Outcome.REFUSED}, 10.0, "the servers refuse a stranger")

        first = cluster.leader()
        moved = client.api.ask("POST", "/v1/operator/raft/transfer-leader", headers=operator)
        assert moved.status_code == 200, moved.text
        eventually(lambda: cluster.leader() is not first, SETTLED_S, "another server leads")
        replace(first, old, "back")
        assert first.api.put("/v1/kv/through-the-old-server", "x").json() is True
    cluster.find_missing(load)
    assert load.failed == []
