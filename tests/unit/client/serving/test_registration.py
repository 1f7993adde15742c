"""What is registered for a process, from what the program and its server say."""

import os
from typing import Any

import pytest

from rostra.client import Check, Service
from rostra.client.errors import BadSetting
from rostra.client.serving.registration import Registration, tcp_addresses


def registration(service: Any = "web", wait: float = 5.0, ttl: float = 10.0, client: Any = None) -> Registration:
    return Registration.of(service, wait, ttl, client)


@pytest.mark.parametrize(
    ("arguments", "field"),
    [
        ({"service": ""}, "service"),
        ({"service": 80}, "service"),
        ({"service": Service("web", id="web-1")}, "service.id"),
        ({"service": Service("web", port=65536)}, "service.port"),
        ({"wait": -1}, "wait"),
        ({"wait": float("nan")}, "wait"),
        ({"ttl": 0.5}, "ttl"),
        ({"ttl": None}, "ttl"),
        ({"wait": "soon"}, "wait"),
        ({"client": "127.0.0.1:8500"}, "client"),
    ],
)
def test_bad_input_names_its_field(arguments: dict[str, Any], field: str) -> None:
    with pytest.raises(BadSetting, match=f"^{field}: "):
        registration(**arguments)


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ([("0.0.0.0", 80)], ("", 80)),
        ([("0.0.0.0", 80), ("::", 80, 0, 0)], ("", 80)),
        ([("10.0.0.7", 80)], ("10.0.0.7", 80)),
        ([("::1", 80, 0, 0), ("127.0.0.1", 80)], ("127.0.0.1", 80)),
        ([("::ffff:10.0.0.7", 80, 0, 0)], ("10.0.0.7", 80)),
        ([("fe80::1%eth0", 80, 0, 2)], ("fe80::1", 80)),
    ],
)
def test_address_and_port_are_those_of_the_server(names: list[Any], expected: tuple[str, int]) -> None:
    """An empty address means that of the node."""
    service = registration().instance_at(tcp_addresses(names))
    assert (service.address, service.port) == expected


def test_what_the_program_says_comes_first() -> None:
    """The port outside of a container is another one than inside."""
    service = registration(Service("web", port=30080, address="10.0.0.9", tags=["v2"])).instance_at(
        tcp_addresses([("127.0.0.1", 80), ("127.0.0.1", 81)])
    )
    assert (service.address, service.port, service.tags) == ("10.0.0.9", 30080, ["v2"])


@pytest.mark.parametrize(("names", "found"), [(["/run/web.sock"], "no TCP port"), ([("0.0.0.0", 80), ("0.0.0.0", 81)], "the ports 80, 81")])
def test_a_port_that_is_not_clear_must_be_given(names: list[Any], found: str) -> None:
    with pytest.raises(BadSetting, match=f"^service.port: the process listens on {found}"):
        registration().instance_at(tcp_addresses(names))


def test_each_process_has_an_id_that_no_other_one_ever_has() -> None:
    """A process ID alone comes again: in a container it is always the same."""
    first, second = (registration().instance_at({("0.0.0.0", 80)}) for _ in range(2))
    assert first.id.startswith(f"web-{os.getpid()}-")
    assert first.id != second.id


def test_the_heartbeat_ends_an_instance_whose_process_was_killed() -> None:
    heartbeat = registration(ttl=7).instance_at({("0.0.0.0", 80)}).checks[0]
    assert (heartbeat.ttl, heartbeat.status, heartbeat.deregister_after) == (7, "passing", 60)


def test_each_worker_has_its_own_check_unless_a_program_reports_to_its_id() -> None:
    checks = [Check(id="heartbeat", tcp="db:5432"), Check(tcp="db:5432"), Check(id="job", ttl=5), Check(id="cron", more={"ttl": "5s"})]
    workers = [registration(Service("web", checks=checks)).instance_at({("0.0.0.0", 80)}) for _ in range(2)]
    for worker in workers:
        assert worker.checks[1:] == (*checks, Check(id=f"{worker.id}:check:heartbeat", tcp="db:5432"))
