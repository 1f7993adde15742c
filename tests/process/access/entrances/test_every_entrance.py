"""Whatever is not public is refused or filtered at every listener, and changes nothing."""

import re
from collections.abc import Iterator

import pytest

from rostra.v1 import command_pb2
from tests.process.harness.fleet import AGENTS, FORMS
from tests.support.sizes import sized

from ...tls.pki import Pki
from ..guarded import ask
from . import methods, routes
from .calls import GRPC_PORT, HTTP, ROLE_LISTENER, SERVER_PORT, Caller, Sample
from .cluster import Cluster
from .expected import FILTERED, PUBLIC
from .expiry import outlive_token
from .sweep import BETWEEN_ROLES, only_reads, sweep, with_permissions

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]

SETUPS = [(form, tls) for tls in ("TLS", "no TLS") for form in FORMS][: sized(3, full=4)]
"""The first three have each form, with TLS, and agents without it."""
REMOVAL = re.compile("delete|destroy|deregister|remove", re.IGNORECASE)


@pytest.fixture(scope="module", params=SETUPS, ids=", ".join)
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, pki: Pki) -> Iterator[Cluster]:
    """A client agent, and a leader with a follower or one server in six processes."""
    form, tls = request.param
    made = Cluster(tmp_path_factory.mktemp("all"), 130, pki if tls == "TLS" else None, form=form, servers=2 if form == AGENTS else 1)
    with made.running():
        made.prepare()
        yield made


def test_every_method_and_route_has_a_request() -> None:
    names = {*methods.METHODS, methods.XDS, *routes.ROUTES}
    assert names - {sample.name for sample in (*methods.SAMPLES, *routes.SAMPLES)} == set(), "write a request for each of these"
    assert {field.name for field in command_pb2.Command.DESCRIPTOR.oneofs_by_name["kind"].fields} == methods.COMMANDS.keys()
    assert {*PUBLIC, *FILTERED} <= names


def test_the_management_token_sees_what_is_hidden(cluster: Cluster) -> None:
    """It also fills the caches that the callers without permissions meet next."""
    sweep(cluster.listeners, [cluster.manager], with_permissions, only=only_reads)


@pytest.mark.parametrize("kind", [HTTP, GRPC_PORT, SERVER_PORT, ROLE_LISTENER])
def test_callers_without_permissions_get_nothing_and_change_nothing(cluster: Cluster, kind: str) -> None:
    callers = [Caller("nobody"), cluster.caller("a narrow token", cluster.narrow)]
    if cluster.pki is not None:
        callers.append(cluster.caller("a client's certificate"))
    with cluster.unchanged():
        sweep(cluster.at(kind), callers)


def test_the_narrow_token_has_its_own_records(cluster: Cluster) -> None:
    for node in cluster.nodes.values():
        assert [key["Key"] for key in ask(node, cluster.narrow, "/v1/kv/?recurse").json()] == ["mine/key"]
        assert list(ask(node, cluster.narrow, "/v1/catalog/services").json()) == ["mine"]


@pytest.mark.parametrize("cluster", SETUPS[:2], ids=", ".join, indirect=True)
def test_a_token_that_expires_gets_nothing_more(cluster: Cluster) -> None:
    caller = outlive_token(cluster)
    sweep([*cluster.at(HTTP, GRPC_PORT, node="extend-cache"), cluster.at(SERVER_PORT)[-1]], [caller])


def test_with_permissions_the_other_requests_succeed(cluster: Cluster) -> None:
    """The last test of a cluster: it changes and removes the records."""

    def removes(sample: Sample) -> bool:
        return REMOVAL.search(str(sample)) is not None

    def changes(sample: Sample) -> bool:
        return not sample.is_disruptive and not only_reads(sample)

    if cluster.pki is not None:  # AgentlessService needs the client's token, whatever the certificate
        server = Caller("a server's certificate", certificate=cluster.certificates["server"])
        sweep(
            cluster.at(SERVER_PORT, node=cluster.leader().node),
            [server],
            with_permissions,
            only=lambda sample: changes(sample) and sample.name.startswith(BETWEEN_ROLES) and "AgentlessService" not in sample.name,
        )
    listeners = cluster.at(HTTP, ROLE_LISTENER, node=cluster.leader().node)
    sweep(listeners, [cluster.manager], with_permissions, only=lambda sample: changes(sample) and not removes(sample), threads=1)
    sweep(listeners, [cluster.manager], with_permissions, only=lambda sample: changes(sample) and removes(sample), threads=1)
