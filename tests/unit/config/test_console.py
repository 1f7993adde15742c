"""Where the web console is, and whether it is on."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest

SERVER = ("-server", "-bootstrap", "-data-dir=/data")


@pytest.mark.parametrize(
    ("arguments", "is_on"),
    [
        (("-dev",), True),
        (SERVER, False),
        (("-dev", "-ui=false"), False),
        ((*SERVER, "-ui"), True),
        ((*SERVER, "-hcl=ui = true"), True),
        ((*SERVER, "-hcl=ui = true", "-hcl=ui_config { enabled = false }"), False),
        (("-dev", "-hcl=ui = false"), False),
    ],
)
def test_it_is_on_with_dev_and_on_request(arguments: Sequence[str], is_on: bool, loaded: Callable[..., Any]) -> None:
    assert loaded(*arguments).settings.console.enabled is is_on


@pytest.mark.parametrize(
    ("given", "path"), [("", "/ui/"), ("/", "/ui/"), ("ops", "/ops/"), ("//tools//consul", "/tools/consul/"), ("/a-b_c/", "/a-b_c/")]
)
def test_its_path_has_a_slash_at_each_end(given: str, path: str, loaded: Callable[..., Any]) -> None:
    assert loaded("-dev", f"-ui-content-path={given}").settings.console.content_path == path
    assert loaded("-dev", f'-hcl=ui_content_path = "{given}"').settings.console.content_path == path


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ("/a b/", "may contain only letters, digits, -, _ and /"),
        ("/../", "may contain only letters, digits, -, _ and /"),
        ("/v1/ui/", "conflicts with an API path"),
        ("dns-query", "conflicts with an API path"),
    ],
)
def test_a_path_that_cannot_be_is_refused(given: str, reason: str, problems: Callable[..., Any]) -> None:
    assert problems("-dev", f"-ui-content-path={given}") == (f'-ui-content-path: ui_config.content_path: "{given}" {reason}',)


def test_a_dashboard_is_a_web_page(loaded: Callable[..., Any], problems: Callable[..., Any]) -> None:
    block = 'ui_config {{ dashboard_url_templates {{ service = "{}" }} }}'
    good = "https://dash.example/?name={{Service.Name}}&dc={{Datacenter}}"
    assert loaded("-dev", "-hcl", block.format(good)).settings.console.dashboards == {"service": good}
    (problem,) = problems("-dev", "-hcl", block.format("javascript:alert(1)"))
    assert 'dashboard_url_templates: service: "javascript:alert(1)" must start with http:// or https://' in problem
