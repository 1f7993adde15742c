"""An application imports its configuration from the KV store, and refreshes it.

All releases and formats run concurrently, because each step waits for a poll of several seconds.
"""

from contextlib import ExitStack

from tests.interop.sdks.spring.clients import wait_for_poll
from tests.interop.sdks.spring.configuration import CASES, Configuration, refreshes, wait_for_setting
from tests.interop.sdks.spring.scene import Scene


def test_each_format_loads_and_each_change_causes_exactly_one_refresh(jvm_of, layout, cluster):
    configurations = [Configuration(Scene(client, jvm_of(client), layout, cluster), form) for client, form in CASES]
    with ExitStack() as stack:
        applications = {}
        for each in configurations:
            each.write(each.own, color="red", size="large")
            applications[each] = stack.enter_context(each.application())
            assert applications[each].setting("shop.color") == "red", str(each)
        wait_for_poll("config", *applications.values())
        assert set(refreshes(applications).values()) == {0}, refreshes(applications)

        for each in configurations:
            each.write("unrelated", color="green")
            each.write(each.own, color="blue", size="large")
        wait_for_setting(applications, "color", "blue")

        for each in configurations:
            each.write(each.own, color="blue")
        wait_for_setting(applications, "size", None)

        # This context was missing so far. The application's own context takes precedence.
        for each in configurations:
            each.write(each.shared, color="white", shape="round")
        wait_for_setting(applications, "shape", "round")
        wait_for_setting(applications, "color", "blue")

        wait_for_poll("config", *applications.values())
        assert set(refreshes(applications).values()) == {3}, refreshes(applications)
        assert [line for application in applications.values() for line in application.warnings] == []


def test_an_application_starts_without_any_context_and_loads_it_later(scene):
    configuration = Configuration(scene, "KEY_VALUE")
    with configuration.application() as application:
        assert application.setting("shop.color") is None
        configuration.write(configuration.own, color="red")
        wait_for_setting({configuration: application}, "color", "red")
        assert application.warnings == []
