"""The agent log names each refused registration and heartbeat, because some clients ignore the response."""

import json
import logging

import pytest

from rostra.common.log_limit import INTERVAL_S
from rostra.gateway.refusal_log import HEARTBEAT, MAX_ID_LENGTH, MAX_LINES, REGISTRATION, RefusalLog
from rostra.gateway.server.refused_writes import EVENTS
from rostra.gateway.settings import Limits

SERVICE, CHECK, CATALOG = "/v1/agent/service/register", "/v1/agent/check/register", "/v1/catalog/register"
FIELDS = ("node", "service", "check", "from", "status", "reason", "omitted")


def warnings(caplog):
    records = [record for record in caplog.records if record.levelno == logging.WARNING]
    return [{"event": record.message, **{name: value for name, value in vars(record).items() if name in FIELDS}} for record in records]


@pytest.mark.parametrize(
    ("path", "body", "ids"),
    [
        (SERVICE, {"ID": "web-1", "Name": "web", "Port": -1}, {"service": "web-1"}),
        (SERVICE, {"id": "", "name": "web", "unknown": 1}, {"service": "web"}),
        (SERVICE, {"ID": 7, "Name": None}, {}),
        (SERVICE, {"ID": "x" * 5000}, {"service": "x" * MAX_ID_LENGTH}),
        (SERVICE, ["web"], {}),
        (SERVICE, b'{"Name": "web"', {}),
        (SERVICE, b'{"Name": "\xff"}', {}),
        pytest.param(SERVICE, b'{"Meta": ' + b"[" * 20_000, {}, id="nested"),
        (CHECK, {"check_id": "disk", "ServiceID": "web"}, {"service": "web", "check": "disk"}),
        (CATALOG, {"Node": "n", "Service": {"Service": "web"}, "Check": {"Name": "up"}}, {"node": "n", "service": "web", "check": "up"}),
        (CATALOG, {"Node": "n", "Service": "web"}, {"node": "n"}),
    ],
)
async def test_a_refused_registration_is_logged_with_its_ids_and_reason(world, caplog, path, body, ids):
    response = await world.ask("PUT", path, body if isinstance(body, bytes) else json.dumps(body).encode())
    assert response.status == 400
    assert warnings(caplog) == [{"event": REGISTRATION, **ids, "from": "127.0.0.1", "status": 400, "reason": response.text}]


async def test_a_refused_heartbeat_is_logged(world, caplog):
    response = await world.ask("PUT", "/v1/agent/check/update/service:web", b'{"Status": "unknown"}')
    assert warnings(caplog) == [{"event": HEARTBEAT, "check": "service:web", "from": "127.0.0.1", "status": 400, "reason": response.text}]


async def test_a_registration_that_is_too_large_is_logged(world, caplog):
    response = await world.ask("PUT", SERVICE, headers={"Content-Length": str(Limits().body_bytes + 1)})
    assert warnings(caplog) == [{"event": REGISTRATION, "from": "127.0.0.1", "status": 413, "reason": response.text}]


async def test_other_requests_are_not_logged(world, caplog):
    assert (await world.ask("PUT", SERVICE, b'{"Name": "web"}')).status == 200
    assert (await world.ask("GET", "/v1/catalog/nodes?index=x")).status == 400
    assert (await world.ask("GET", "/v1/none")).status == 404
    assert warnings(caplog) == []


async def test_each_logged_path_has_a_route(world):
    assert {world.role.listener.router.head("PUT", path.replace("{check}", "a").encode(), {}).route.path for path in EVENTS} == set(EVENTS)


def test_a_reason_does_not_reveal_the_credentials_of_a_url(caplog):
    RefusalLog().write(REGISTRATION, {}, "10.0.0.1", 400, 'invalid URL "htp://me:secret@web/health?key=secret"')
    assert "secret" not in warnings(caplog)[0]["reason"]


@pytest.mark.parametrize(("key", "value", "problem"), [("db.password", "hunter2", "invalid"), ("key", "'): hunter2" * 200, "too long")])
async def test_a_reason_does_not_reveal_a_value_of_metadata(world, caplog, key, value, problem):
    await world.ask("PUT", SERVICE, json.dumps({"Name": "web", "Meta": {key: value}}).encode())
    reason = warnings(caplog)[0]["reason"]
    assert (key in reason, problem in reason, "hunter2" in reason) == (True, True, False)


def test_a_client_that_retries_is_logged_once_in_an_interval(caplog):
    now = 0
    log = RefusalLog(lambda: now)
    for now, service in ((0, "web"), (1, "web"), (2, "db"), (INTERVAL_S + 1, "web")):  # noqa: B007 (the clock reads it)
        log.write(REGISTRATION, {"service": service}, "10.0.0.1", 403, "denied")
    assert [line["service"] for line in warnings(caplog)] == ["web", "db", "web"]


def test_a_flood_of_heartbeats_is_limited_and_hides_no_registration(caplog):
    now = 0
    log = RefusalLog(lambda: now)
    for number in range(10 * MAX_LINES):
        log.write(HEARTBEAT, {"check": str(number)}, "10.0.0.1", 404, "unknown")
    log.write(REGISTRATION, {"service": "web"}, "10.0.0.1", 403, "denied")
    assert [line["event"] for line in warnings(caplog)] == [*[HEARTBEAT] * MAX_LINES, "log rate limit reached", REGISTRATION]
    assert log.is_limit_reached(HEARTBEAT)
    now = INTERVAL_S + 1
    assert not log.is_limit_reached(HEARTBEAT)
