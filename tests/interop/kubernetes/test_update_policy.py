"""``deploy/helm/update-policy.yaml``, with the real API server and StatefulSet controller."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
import yaml

from tests.support.waiting import eventually

from .api_server import ApiServer, running
from .chart import CHART
from .stateful_sets import WAIT_S, Servers, controller

DENIED = "the update continues when all rostra servers are ready"
POLICY = list(yaml.safe_load_all((CHART / "update-policy.yaml").read_text()))
PLURALS = {
    "ValidatingAdmissionPolicy": "validatingadmissionpolicies",
    "ValidatingAdmissionPolicyBinding": "validatingadmissionpolicybindings",
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """An API server of its own: the controller and the policy would affect the objects of other tests."""
    with running(tmp_path_factory.mktemp("kubernetes")) as server, controller(server):
        apply_policy(server)
        yield server


def path_of(item: Any) -> str:
    return f"/apis/{item['apiVersion']}/{PLURALS[item['kind']]}"


def apply_policy(server: ApiServer) -> None:
    for item in POLICY:
        server.api.post(path_of(item), json=item).raise_for_status()
    wait_for_policy(server, is_in_effect=True)


def delete_policy(server: ApiServer) -> None:
    for item in POLICY:
        server.api.delete(f"{path_of(item)}/{item['metadata']['name']}").raise_for_status()
    wait_for_policy(server, is_in_effect=False)


def wait_for_policy(server: ApiServer, *, is_in_effect: bool) -> None:
    """The API server loads its policies once a second."""
    servers = Servers(server)
    servers.fail(0)
    eventually(lambda: servers.may_stop(2) is not is_in_effect, WAIT_S, f"the policy is {'on' if is_in_effect else 'off'}")


def assert_paused(servers: Servers, action: Callable[[], None], *indexes: int) -> None:
    """Asserts that the controller reacts to ``action`` by trying to stop a pod, and that these pods keep running."""

    def uids() -> list[str | None]:
        return [*map(servers.running().get, indexes)]

    before, denials = uids(), servers.events(DENIED)
    action()
    servers.run_until(lambda: servers.events(DENIED) > denials or uids() != before, "the controller tries to stop a pod")
    assert uids() == before


def test_an_update_waits_for_a_server_that_is_down_but_not_for_other_clusters(cluster: ApiServer) -> None:
    servers, others = Servers(cluster), Servers(cluster)
    others.fail(0)
    servers.fail(0)
    assert_paused(servers, servers.restart, 1, 2)
    servers.down.clear()
    servers.settle()


def test_an_update_replaces_a_server_that_is_down(cluster: ApiServer) -> None:
    servers = Servers(cluster)
    broken = servers.running()[2]
    servers.fail(0)
    servers.fail(2)
    servers.restart()
    servers.run_until(lambda: servers.running().get(2, broken) != broken, "the pod is replaced")


def test_an_update_waits_for_a_server_that_is_stopping_and_for_its_replacement(cluster: ApiServer) -> None:
    servers = Servers(cluster)
    before = servers.running()
    servers.slow_to_stop, servers.pending = {0}, {0}
    servers.delete(0)
    assert_paused(servers, servers.restart, 1, 2)
    servers.slow_to_stop = set()
    servers.run_until(lambda: 0 in servers.running(), "the pod is created again")
    assert_paused(servers, servers.restart, 1, 2)
    assert (servers.running()[1], servers.running().get(2)) == (before[1], before[2])
    servers.pending = set()
    servers.settle()


def test_a_scale_down_stops_one_server_at_a_time_and_none_while_one_is_down(cluster: ApiServer) -> None:
    servers = Servers(cluster, replicas=5)
    servers.fail(0)
    assert_paused(servers, lambda: servers.scale(3), 1, 2, 3, 4)
    servers.slow_to_stop = {4}
    servers.down.clear()
    servers.run_until(lambda: 4 not in servers.running(), "the last pod is stopping")
    assert not servers.may_stop(3)
    servers.slow_to_stop = set()
    servers.settle()
    for replicas in (1, 0):
        servers.scale(replicas)
        servers.settle()


def test_a_scale_up_that_found_no_machines_can_be_undone(cluster: ApiServer) -> None:
    servers = Servers(cluster)
    servers.pending = {3, 4}
    servers.scale(5)
    servers.run_until(lambda: len(servers.running()) == 5, "the pods are created")
    servers.scale(3)
    servers.settle()


def test_the_policy_works_again_after_it_was_deleted_and_applied(cluster: ApiServer) -> None:
    servers = Servers(cluster)
    before = servers.running()
    servers.fail(0)
    assert_paused(servers, servers.restart, 1, 2)
    delete_policy(cluster)
    servers.restart()
    servers.run_until(lambda: servers.running().get(2) != before[2], "the urgent update proceeds")
    servers.down.clear()
    servers.settle()

    apply_policy(cluster)
    servers.restart()
    servers.settle()
    later = Servers(cluster)
    later.fail(0)
    assert_paused(later, later.restart, 1, 2)
