"""An operator is notified once of a service that DNS cannot find."""

import logging
from collections.abc import Iterator

import pytest

from rostra.common.model.catalog import Service
from rostra.common.telemetry import dns_names
from rostra.common.telemetry.dns_names import dns_problem, tag_problem, warn_about_dns_names


@pytest.fixture(autouse=True)
def _nothing_was_said() -> Iterator[None]:
    dns_names._logged.clear()
    yield
    dns_names._logged.clear()


@pytest.mark.parametrize("name", ["web", "Web-2", "my_service", "a" * 63])
def test_these_names_are_found(name: str) -> None:
    assert dns_problem(name) == ""


@pytest.mark.parametrize("name", ["com.shop.pay", " ", "", "a" * 64, "ü" * 32, "münchen", "a/b", "a\n"])
def test_these_names_are_not_found(name: str) -> None:
    assert dns_problem(name) != ""


def test_a_tag_may_take_several_labels() -> None:
    assert (tag_problem("v1.2"), tag_problem("_sip._udp"), tag_problem("a/b")) == ("", "", "")
    assert tag_problem("a..b")
    assert tag_problem("rule=" + "x" * 60)


def test_each_name_is_said_once_as_one_line(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG, "rostra.dns")
    for _ in range(3):
        warn_about_dns_names(Service("1", "a\nb", tags=("a..b",)))
        warn_about_dns_names(Service("2", "fine"))
    said = [(record.levelname, record.message, vars(record).get("service"), vars(record).get("tag")) for record in caplog.records]
    assert said == [
        ("WARNING", "service is not discoverable via DNS", "a\\nb", None),
        ("DEBUG", "tag cannot be used in DNS", None, "a..b"),
    ]
