"""The metrics of services are bounded, and never show what is unknown."""

import asyncio
from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from rostra.errors import Unavailable
from rostra.gateway.api.agent import service_metrics
from rostra.v1.console_pb2 import ListServiceHealthResponse

ANYONE = SimpleNamespace(allows_any=lambda *_: True)


class Catalog:
    """Lists ``names`` in pages of two. ``last_page`` may spoil the last one."""

    def __init__(self, names, last_page=None):
        self._names = names
        self._last_page = last_page

    async def list_service_health(self, request, options):
        start = int(request.window.after or 0)
        end = start + min(2, request.window.limit)
        page = ListServiceHealthResponse(
            rows=[{"name": name, "instances": {"passing": 1, "warning": 2, "critical": 3}} for name in self._names[start:end]],
            summary={"meta": {"known_leader": True}, "total": len(self._names), "next": str(end) if end < len(self._names) else ""},
        )
        if self._last_page and not page.summary.next:
            await self._last_page(page.summary.meta)
        return page


async def scrape(catalog):
    omitted, instances = text_string_to_metric_families((await service_metrics.ServiceMetrics(catalog).text(ANYONE)).decode())
    services = {}
    for sample in instances.samples:
        services.setdefault(sample.labels["service"], {})[sample.labels["status"]] = sample.value
    return services, str(float(omitted.samples[0].value))


async def test_each_service_has_every_status_and_its_name_stays_text():
    names = ["a", 'b"} 1\nup 0', "c\\", "é"]
    counts = {"passing": 1, "warning": 2, "critical": 3, "maintenance": 0}
    assert await scrape(Catalog(names)) == (dict.fromkeys(names, counts), "0.0")


@pytest.mark.parametrize(("limit", "value", "shown"), [("MAX_SERVICES", 3, "ab"), ("MAX_PAGES", 1, "a"), ("MAX_SERVICES", 5, "abcd")])
async def test_what_exceeds_a_limit_is_counted(monkeypatch, limit, value, shown):
    monkeypatch.setattr(service_metrics, limit, value)
    services, omitted = await scrape(Catalog(["a", "é" * 129, "b", "c", "d"]))
    assert ("".join(services), float(omitted)) == (shown, 5 - len(shown))


@pytest.mark.parametrize("fault", ["no leader", "lags", "fails", "hangs"])
async def test_a_list_that_is_partly_unknown_shows_no_service(monkeypatch, fault):
    async def spoil(meta):
        meta.known_leader = fault != "no leader"
        meta.last_contact_ms = 10_001 if fault == "lags" else 0
        if fault == "fails":
            raise Unavailable("down")
        if fault == "hangs":
            await asyncio.Event().wait()

    if fault == "hangs":
        monkeypatch.setattr(service_metrics, "TIMEOUT_S", 0.01)
    assert await scrape(Catalog(["a", "b", "c"], spoil)) == ({}, "nan")


@pytest.mark.parametrize(("error", "reason"), [(Unavailable("no catalog"), "no catalog"), (TimeoutError(), "did not respond within 4 s")])
async def test_the_cause_of_unknown_health_is_logged_once(caplog, error, reason):
    class Failing:
        async def list_service_health(self, *_):
            raise error

    metrics = service_metrics.ServiceMetrics(Failing())
    for _ in range(2):
        assert b"rostra_services_omitted NaN" in await metrics.text(ANYONE)
    assert [reason in record.error for record in caplog.records] == [True]
