"""Two hosts run a service on the same port, so Spring gives both instances the same ID by default."""

from contextlib import contextmanager

import pytest

from tests.interop.sdks.layouts import replica
from tests.interop.sdks.spring.clients import StartError
from tests.interop.sdks.spring.hosts import forwarder
from tests.interop.sdks.spring.scene import HEARTBEATS, WAIT_S, Scene
from tests.support.ports import free_port
from tests.support.waiting import eventually

FIRST, SECOND = "127.0.0.2", "127.0.0.3"


@pytest.fixture(scope="module")
def replica_with_client_addresses(tmp_path_factory):
    with replica(tmp_path_factory.mktemp("replica"), '-hcl=agentless { client_address = "peer" }') as running:
        yield running


def hosts(scene, properties=None):
    """Returns a context manager that runs the service on the host that is its argument."""
    token, port = scene.token(scene.may_register), free_port()

    @contextmanager
    def running_on(address):
        with forwarder(address, scene.cluster.http_address) as forwarded:
            consul = {"host": "127.0.0.1", "port": forwarded, **HEARTBEATS, **(properties or {})}
            with scene.application(token, consul, address=address, port=port) as application:
                yield application

    return running_on


def addresses(scene):
    return sorted(instance["Service"]["Address"] or instance["Node"]["Address"] for instance in scene.instances())


def assert_both_hosts_have_an_instance(scene, running_on):
    with running_on(FIRST):
        with running_on(SECOND):
            scene.wait_for("passing", "passing")
            assert addresses(scene) == [FIRST, SECOND]
        scene.wait_for("passing")
        assert addresses(scene) == [FIRST]


@pytest.mark.parametrize("layout", ["consul", "agent"], indirect=True, scope="module")
def test_at_one_agent_the_second_host_replaces_the_first(scene):
    running_on = hosts(scene)
    with running_on(FIRST):
        scene.wait_for("passing")
        with running_on(SECOND):
            eventually(lambda: addresses(scene) == [SECOND], WAIT_S)
        scene.wait_for()


@pytest.mark.parametrize("layout", ["replica"], indirect=True, scope="module")
def test_at_a_replica_the_second_host_is_refused(scene):
    """Spring 5 ignores the refusal. Its shutdown must not deregister the first host's instance."""
    running_on = hosts(scene)
    with running_on(FIRST):
        scene.wait_for("passing")
        if scene.ignores_refusals:
            with running_on(SECOND) as second:
                second.wait_for_refused_heartbeats()
                assert addresses(scene) == [FIRST]
            assert addresses(scene) == [FIRST]
        else:
            with pytest.raises(StartError, match="statusCode=409"), running_on(SECOND):
                pass
            assert addresses(scene) == [FIRST]


@pytest.mark.parametrize("layout", ["replica"], indirect=True, scope="module")
def test_the_hostname_in_the_id_separates_the_hosts(scene):
    assert_both_hosts_have_an_instance(scene, hosts(scene, {"discovery.include-hostname-in-instance-id": True}))


def test_client_addresses_separate_the_hosts_and_replace_the_agents_address(client, jvm_of, replica_with_client_addresses):
    scene = Scene(client, jvm_of(client), "replica", replica_with_client_addresses)
    assert_both_hosts_have_an_instance(scene, hosts(scene, {"discovery.prefer-agent-address": True}))
