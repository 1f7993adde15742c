"""The same requests from a second datacenter, at an agent without the ``acl`` block, and at agents whose servers are away."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import pytest

from tests.support.waiting import eventually

from ....interop.access.agents import GOSSIP_KEY
from ...tls.pki import Pki
from ..guarded import REFUSED, ROOT, SETTINGS, UNCHECKED, UNKNOWN, ask, status
from . import methods, records, routes
from .calls import GRPC_PORT, HTTP, ROLE_LISTENER, SERVER_PORT, Caller, Connection, Outcome, Response, Sample
from .cluster import SOON_S, Cluster, members_at
from .expected import FILTERED
from .expiry import streams_of_the_agent
from .sweep import may_be_answered, only_reads, shown, sweep, with_permissions

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

POLICIES = ("extend-cache", "async-cache", "deny", "allow")
COPIES = 'primary_datacenter = "dc1"\nacl { enable_token_replication = true }\n'
OWN = "/v1/agent/self"
BY_GOSSIP = ("keyring", "force-leave", "ListKeys", "ChangeKey", "ForceLeave")
DECIDED_S = 1.5
"""A policy decides after one second. What waits for longer waits for a server."""


@pytest.fixture(scope="module")
def one(tmp_path_factory: pytest.TempPathFactory, pki: Pki) -> Iterator[Cluster]:
    """The primary datacenter: a server, and a client agent for each policy."""
    cluster = Cluster(tmp_path_factory.mktemp("dc1"), 132, pki, settings=SETTINGS + COPIES, down_policies=POLICIES)
    with cluster.running():
        cluster.prepare()
        yield cluster


@pytest.fixture(scope="class")
def two(tmp_path_factory: pytest.TempPathFactory, pki: Pki, one: Cluster) -> Iterator[Cluster]:
    """A server that copies the tokens of dc1. Its requests aim at the records there."""
    join = f'retry_join_wan = ["{one.servers[0].address}:{one.ports.serf_wan}"]\nretry_interval_wan = "1s"\n'
    settings = SETTINGS.replace("initial_management", "replication") + COPIES + join
    cluster = Cluster(tmp_path_factory.mktemp("dc2"), 134, pki, datacenter="dc2", settings=settings, down_policies=())
    cluster.listeners = [replace(listener, words=one.listeners[0].words) for listener in cluster.listeners]
    with cluster.running():
        eventually(lambda: "dc2" in one.servers[0].api.get("/v1/catalog/datacenters").json(), SOON_S, "dc1 knows dc2")
        yield cluster

    def is_forgotten() -> bool:
        one.servers[0].api.put(f"/v1/agent/force-leave/{cluster.servers[0].node}.dc2?wan=1&prune=1")
        return one.servers[0].api.get("/v1/catalog/datacenters").json() == ["dc1"]

    eventually(is_forgotten, SOON_S, "dc1 has forgotten dc2")  # otherwise it would become unreachable during the later tests
    eventually(lambda: "datacenter_unreachable" not in str(members_at(one.servers[0])), SOON_S, "dc1 has no warning about dc2")


def local_manager(cluster: Cluster) -> str:
    """The secret of a management token that is valid in one datacenter."""
    return records.must(cluster.up[0].api, 'PUT /v1/acl/token {"Local":true,"Policies":[{"Name":"global-management"}]}')["SecretID"]


def can_ask_elsewhere(sample: Sample) -> bool:
    if sample.line:
        return "dc" in routes.ROUTES[sample.name].parameters
    return sample.name.split("/")[0] not in ("AgentService", "DnsService") and "header" in sample.types[0].DESCRIPTOR.fields_by_name


class TestSecondDatacenter:
    def test_a_global_management_token_reads_through_it(self, two: Cluster) -> None:
        def only(sample: Sample) -> bool:
            return can_ask_elsewhere(sample) and only_reads(sample)

        sweep(two.at(HTTP, GRPC_PORT), [two.manager], with_permissions, only=only, datacenter="dc1")

    def test_it_forwards_no_permissions_of_its_own(self, one: Cluster, two: Cluster) -> None:
        local = local_manager(two)
        assert status(two.servers[0], local, "/v1/acl/tokens") == 200
        callers = [two.caller("nobody"), two.caller("a narrow global token", one.narrow), two.caller("a manager of dc2", local)]
        with one.unchanged():
            sweep(two.at(HTTP, GRPC_PORT, SERVER_PORT), callers, only=can_ask_elsewhere, datacenter="dc1")
        assert ask(two.servers[0], one.narrow, "/v1/kv/mine/key?dc=dc1&raw").json() == "shown"

    def test_its_servers_are_no_servers_of_the_first(self, one: Cluster, two: Cluster) -> None:
        callers = [Caller("a server of dc2", secret, two.certificates["server"]) for secret in ("", local_manager(two))]
        with one.unchanged():
            sweep(one.at(SERVER_PORT, ROLE_LISTENER, node=one.servers[0].node), callers)

    def test_a_local_token_of_the_first_is_not_copied(self, one: Cluster, two: Cluster) -> None:
        local, later = local_manager(one), one.create("")
        eventually(lambda: status(two.servers[0], later.secret, "/v1/acl/token/self") == 200, SOON_S, "a later token is copied")
        assert {status(two.servers[0], local, path) for path in (OWN, "/v1/acl/tokens", "/v1/kv/app/x", "/v1/catalog/nodes")} == {REFUSED}
        assert status(two.servers[0], local, "/v1/kv/app/x?dc=dc1") == 200


def test_an_agent_without_the_acl_block_opens_nothing_of_the_cluster(one: Cluster) -> None:
    """Its own services and members are open, as in Consul."""

    def is_of_the_cluster(sample: Sample) -> bool:
        is_of_the_catalog = not sample.line and not sample.name.startswith(methods.OF_THE_NODE)
        return is_of_the_catalog or can_ask_elsewhere(sample) or any(word in sample.name for word in BY_GOSSIP)

    node = one.add_client("forgetful", f"-encrypt={GOSSIP_KEY}")
    node.commands = {"agent": [flag for flag in node.commands["agent"] if not flag.startswith("-config-file")]}
    listeners = [replace(each, words=one.listeners[0].words) for each in one.open_listeners(node)]
    node.start_one("agent")
    eventually(lambda: "forgetful" in one.up[0].passing() and node.leader(), SOON_S, "it has joined")
    assert ask(node, one.narrow, "/v1/kv/mine/other", "x", method="PUT").status_code == 200
    eventually(lambda: all(members_at(each) == members_at(node) for each in one.nodes.values()), SOON_S, "gossip has converged")
    with one.unchanged():
        sweep(listeners, [Caller("nobody"), one.caller("a narrow token", one.narrow)], only=is_of_the_cluster)


def is_judged_by_the_agent(sample: Sample) -> bool:
    """A client agent passes the methods of the catalog on unread."""
    return bool(sample.line) or sample.name.startswith((*methods.OF_THE_NODE, methods.XDS))


def without_servers(connection: Connection, sample: Sample, response: Response) -> str:
    """A request may also fail, because no server answers."""
    if words := shown(connection, sample, response):
        return f"shows {words}"
    return "is answered" if response.outcome is Outcome.ANSWERED and not may_be_answered(sample) else ""


def test_without_servers_no_policy_gives_more_than_it_says(one: Cluster) -> None:
    """The last test: it ends the server for a while."""
    narrow, unknown = one.caller("a narrow token", one.narrow), one.caller("an unknown token", UNKNOWN)
    listeners = {policy: one.at(HTTP, GRPC_PORT, node=policy) for policy in POLICIES}
    everywhere = [each for policy in POLICIES for each in listeners[policy]]
    sweep(everywhere, [one.manager], with_permissions, only=lambda sample: sample.name in FILTERED)  # fills the views
    assert {status(node, one.narrow, "/v1/kv/mine/key") for node in one.clients} == {200}
    one.servers[0].kill()
    eventually(lambda: status(one.nodes["deny"], ROOT, OWN) == UNCHECKED, SOON_S, "deny refuses the management token")
    eventually(lambda: status(one.nodes["allow"], UNKNOWN, OWN) == 200, SOON_S, "allow permits an unknown token")
    assert {policy: status(one.nodes[policy], ROOT, OWN) for policy in POLICIES[:2]} == dict.fromkeys(POLICIES[:2], 200)
    callers = [("deny", one.manager), ("extend-cache", unknown), *((policy, narrow) for policy in POLICIES if policy != "deny")]
    ask_all = partial(sweep, judge=without_servers, only=is_judged_by_the_agent, threads=60, limit_s=DECIDED_S)
    with ThreadPoolExecutor(len(callers)) as pool:
        for done in [pool.submit(ask_all, listeners[policy], [caller]) for policy, caller in callers]:
            done.result()

    with streams_of_the_agent(one, "allow", unknown):
        one.start()
        eventually(lambda: status(one.nodes["allow"], UNKNOWN, OWN) == REFUSED, SOON_S, "allow asks the server again")
    sweep(listeners["allow"], [unknown])
