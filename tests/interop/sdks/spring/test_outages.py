"""Applications of all releases and transports live through a restart of their agent, or start while there is no leader."""

from contextlib import ExitStack

import pytest

from tests.interop.sdks.spring.clients import RELEASES, WITH_APACHE, StartError, wait_for_poll
from tests.interop.sdks.spring.configuration import Configuration, refreshes, wait_for_setting
from tests.interop.sdks.spring.durable import durable_cluster
from tests.interop.sdks.spring.scene import REREGISTER, Scene


@pytest.fixture(scope="module")
def cluster(layout, tmp_path_factory):
    with durable_cluster(layout, tmp_path_factory.mktemp(layout)) as running:
        yield running


@pytest.fixture
def scenes(jvm_of, layout, cluster):
    return [Scene(client, jvm_of(client), layout, cluster.entry) for client in RELEASES + WITH_APACHE]


def test_a_restart_causes_no_refresh(scenes, cluster):
    with ExitStack() as stack:
        applications = {}
        for scene in scenes:
            each = Configuration(scene, "KEY_VALUE")
            each.write(each.own, color="red")
            each.write(each.shared, shape="round")
            # The index of this context now comes from a deleted key, which the restart must not forget.
            scene.api.put(f"/v1/kv/config/{each.shared}/obsolete", "").raise_for_status()
            scene.api.ask("DELETE", f"/v1/kv/config/{each.shared}/obsolete").raise_for_status()
            applications[each] = stack.enter_context(each.application())
        wait_for_poll("config", *applications.values())

        cluster.restart()
        wait_for_poll("config", *applications.values())
        assert set(refreshes(applications).values()) == {0}, refreshes(applications)

        for each in applications:
            each.write(each.own, color="blue")
        wait_for_setting(applications, "color", "blue")
        wait_for_poll("config", *applications.values())
        assert set(refreshes(applications).values()) == {1}, refreshes(applications)


def start_error(scene):
    """Returns why an application that imports its configuration does not start without a leader, or None if it starts."""
    if not scene.ignores_refusals:
        return "No cluster leader"
    if scene.client.profile == "apache" and scene.layout != "consul":
        # Spring 5 reads the body of an error twice. Apache's client allows that only if it is compressed, as all of Consul's are.
        return "Stream already closed"
    return None


def test_without_a_leader_an_application_does_not_start_or_never_gets_its_configuration(scenes, cluster):
    """If Spring 5 starts, its watch sends the index -1 from then on, which is invalid."""
    configurations = [Configuration(scene, "KEY_VALUE") for scene in scenes]
    for each in configurations:
        each.write(each.own, color="red")
    with ExitStack() as stack:
        applications = {}
        with cluster.without_leader():
            for each in configurations:
                if reason := start_error(each.scene):
                    with pytest.raises(StartError, match=reason):
                        stack.enter_context(each.application())
                else:
                    applications[each] = stack.enter_context(each.application())
        for each in applications:
            each.write(each.own, color="blue")
        wait_for_poll("config", *applications.values())
        for each, application in applications.items():
            assert application.setting("shop.color") is None, str(each)
            assert any("error reading configuration" in line for line in application.warnings), str(each)
    assert cluster.entry.api.get("/v1/kv/config/?recurse&index=-1").status_code == 400


def test_without_a_leader_only_an_agent_accepts_a_registration(scenes, layout, cluster):
    """At a replica, Spring 4 does not start. Spring 5 starts, and never registers."""
    tokens = {scene: scene.token(scene.may_register) for scene in scenes}
    with ExitStack() as stack:
        applications = {}
        with cluster.without_leader():
            for scene, token in tokens.items():
                if layout != "replica" or scene.ignores_refusals:
                    applications[scene] = stack.enter_context(scene.application(token, REREGISTER))
                else:
                    with pytest.raises(StartError, match="No cluster leader"):
                        stack.enter_context(scene.application(token, REREGISTER))
        for scene, application in applications.items():
            if layout == "replica":
                application.wait_for_refused_heartbeats()
                assert scene.instances() == []
            else:
                scene.wait_for("passing")
