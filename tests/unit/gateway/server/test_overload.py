"""HTTP responses while the write queue is full."""

from rostra.client import http
from rostra.common.listener.write_queue import MIN_WINDOW
from rostra.errors import OVERLOADED
from tests.support.overload import saturated

from ..conftest import World


async def test_only_writes_are_refused_and_clients_can_retry_them(world: World) -> None:
    await world.put("/v1/kv/a", "old")
    await world.put("/v1/txn", "invalid")
    async with saturated(world.role.listener.rates.writes, refuses=True) as room:
        assert room == MIN_WINDOW, "earlier writes have freed their slots"
        for path in ("kv/a", "txn", "catalog/register", "catalog/deregister", "session/create"):
            refused = await world.put(f"/v1/{path}", "{}")
            assert (refused.status, refused.text, refused.headers["retry-after"]) == (500, OVERLOADED, "1")
        assert (await world.get("/v1/kv/a?raw")).text == "old"
        assert (await world.put("/v1/session/renew/00000000-0000-0000-0000-000000000000")).status == 404
        assert (await world.put("/v1/kv/a?dc=elsewhere", "new")).text != OVERLOADED
    assert (await world.put("/v1/kv/a", "new")).status == 200


def test_the_python_client_recognizes_the_refusal() -> None:
    assert any(part in OVERLOADED for part in http.NOT_APPLIED_ERRORS)
    assert http.QUEUE_FULL in OVERLOADED
