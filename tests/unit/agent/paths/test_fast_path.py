"""A small read that is answered straight from its bytes has the same response as one that takes all steps."""

import asyncio
import random
import re
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from rostra.common.listener.rates import RateSettings
from rostra.common.model.access import AccessKind, RemoveAccess
from rostra.gateway.api.base.permissions import On
from rostra.gateway.server.guard import CHECKED_ELSEWHERE
from tests.support.virtual_time import in_virtual_time

from .model import Ask
from .site import SECRETS, site_with

KEYS = ["app/B", "app/", "app", "", "none", "app//B", "app/./B", "app/%42", ".hidden"]
OF_KEYS = ["", "?raw", "?recurse", "?keys", "?keys&separator=/", "?stale", "?consistent&pretty", "?dc=dc1", "?ns=x", "?stale&consistent"]
OF_NAMES = ["", "?passing", "?tag=BLUE", "?pretty", "?stale", "?cached", "?node-meta=zone:z0", "?filter=%28", "?passing=maybe"]
SENDERS = [
    *(f"X-Consul-Token: {secret}\r\n" for secret in (*filter(None, SECRETS.values()), "unknown")),
    "",
    f"Authorization: Bearer {SECRETS['narrow']}\r\n",
    f"x-consul-token:{SECRETS['narrow']}\r\nX-Consul-Token: {SECRETS['management']}\r\n",
]
EXTRAS = ["", "Accept-Encoding: gzip\r\n", "X-Request-Id: r{number}\r\n", "traceparent: 00-{number:032x}-00000000000000ab-01\r\n"]
REFUSED = ["X-Consul-Namespace: x\r\n", "Origin: http://evil.example\r\nAccept-Language: en\r\n"]


@pytest.fixture(autouse=True)
def slices_never_end(monkeypatch):
    for clock in ("perf_counter", "thread_time"):
        monkeypatch.setattr(f"rostra.common.loop.time_slices.{clock}", lambda: 0.0)


@asynccontextmanager
async def connection_to(agent):
    """Yields a function that returns the whole response without its date, and the list of the responses that came at once."""
    reader, writer = await agent._gateway.connect()
    at_once, short = agent._gateway.listener.memo._fast_path, []
    respond = at_once.response
    at_once.response = lambda *arguments: (response := respond(*arguments)) and (short.append(response) or response)

    async def ask(target, headers):
        writer.write(f"GET {target} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode())
        head = await reader.readuntil(b"\r\n\r\n")
        return re.sub(rb"Date: .*\n", b"", head) + await reader.readexactly(int(re.search(rb"Content-Length: (\d+)", head)[1]))

    try:
        yield ask, short
    finally:
        writer.close()
        await writer.wait_closed()


@pytest.mark.parametrize("seed", range(3))
@in_virtual_time
async def test_both_ways_give_the_same_bytes(tmp_path, seed):
    rng = random.Random(seed)
    async with site_with(tmp_path, seed, 12) as site, site.agent("server") as quick, site.agent("server") as slow:
        slow._gateway.listener.memo._fast_path.decide = lambda *_: None
        slow._gateway.listener.small_reads.start = lambda *_: False
        store = site.catalog.driver.state.store
        services, nodes = ["WEB", "none", *store.name_uses], ["none", *(node.name for node in store.nodes)]
        routes = [("kv", KEYS, OF_KEYS)] * 3 + [(each, nodes, OF_NAMES) for each in ("catalog/node", "health/node")]
        routes += [(each, services, OF_NAMES) for each in ("health/service", "catalog/service", "health/checks")]
        async with connection_to(quick) as (ask, short), connection_to(slow) as (ask_slowly, _):
            for _ in range(25):
                route, names, queries = rng.choice(routes)
                query, extra = rng.choice(["", rng.choice(queries)]), rng.choice(3 * EXTRAS + REFUSED)
                query += rng.choice(["", "", "", f"{'&' if query else '?'}token={SECRETS['narrow']}"])
                for number, sender in enumerate(rng.choices(SENDERS[:3], k=6) + [rng.choice(SENDERS)] * 4, 1):
                    request = f"/v1/{route}/{rng.choice(names)}{query}", sender + extra.format(number=number)
                    assert await ask(*request) == await ask_slowly(*request), request
        assert sum(b'"LockIndex"' in each for each in short) > 0
        assert sum(b"X-Consul-Effective-Consistency" in each for each in short) > 0


@in_virtual_time
async def test_a_decision_keeps_neither_permissions_nor_freshness(tmp_path):
    async with site_with(tmp_path, 1, 4) as site, site.agent("server") as agent, connection_to(agent) as (ask, short):
        request = "/v1/kv/app/B", SENDERS[1]
        for _ in range(3):
            before = await ask(*request)
        assert (before[:12], len(short)) == (b"HTTP/1.1 200", 1)

        site.log.lead(2)
        await asyncio.sleep(1)
        site.log.ahead = 1
        reading = asyncio.create_task(ask(*request))
        await asyncio.sleep(0.3)
        assert not reading.done(), "answered without the leader's last write"
        site.log.ahead = 0
        site.model.change(Ask("key", "app/B"))
        assert b"X-Consul-Index: %d\r\n" % site.model.index in await reading

        site.log.do(RemoveAccess(AccessKind.TOKEN, site.catalog.access.caller_now(SECRETS["narrow"]).accessor_id))
        await site.applied()
        assert (await ask(*request)).startswith(b"HTTP/1.1 403")


@in_virtual_time
async def test_no_read_needs_a_permission_that_only_the_guard_checks(tmp_path):
    """Known reads skip the guard's list of permissions."""
    async with site_with(tmp_path, 1, 1) as site, site.agent("server") as agent:
        reads = [route for route in agent._gateway.table.routes if route.read is not None]
        permissions = [
            right for route in reads for right in (*route.permissions, *(route.permissions_if[1] if route.permissions_if else ()))
        ]
        assert len(reads) > 10
        assert [
            each for each in permissions if not (each.hides or each.on is On.BODY_OR_RECORD or each.resource in CHECKED_ELSEWHERE)
        ] == []


@pytest.mark.ci
@pytest.mark.parametrize(("blocked", "status", "fast_reads"), [((), b"200", 3), (("/v1/kv/app/B",), b"403", 0)])
@in_virtual_time
async def test_repeated_reads_of_an_allowed_key_do_not_unblock_another(tmp_path, blocked, status, fast_reads):
    async with site_with(tmp_path, 1, 4) as site:
        settings = site._server.settings
        reloader = site._server.reloader
        reloader.loaded = replace(reloader.loaded, settings=replace(settings, http=replace(settings.http, block_endpoints=blocked)))
        async with site.agent("server") as agent, connection_to(agent) as (ask, short):
            for _ in range(4):
                assert (await ask("/v1/kv/none", SENDERS[0]))[9:12] == b"404"
            assert (await ask("/v1/kv/app/B", SENDERS[0]))[9:12] == status
            assert len(short) == fast_reads


@pytest.mark.ci
@pytest.mark.parametrize(
    ("limits", "status", "fast_reads"),
    [
        (RateSettings(), b"200", 3),
        (RateSettings(rpc_rate=1e-6, rpc_max_burst=1), b"429", 1),
        (RateSettings(mode="enforcing", read_rate=1e-6), b"503", 1),
    ],
)
@in_virtual_time
async def test_a_new_rate_limit_applies_to_reads_that_took_the_fast_path(tmp_path, limits, status, fast_reads):
    async with site_with(tmp_path, 1, 4) as site, site.agent("server") as agent, connection_to(agent) as (ask, short):
        request = "/v1/kv/app/B", SENDERS[0]
        for _ in range(3):
            await ask(*request)
        agent._gateway.listener.rates.configure(limits)
        assert [(await ask(*request))[9:12] for _ in range(2)] == [b"200", status]
        assert len(short) == fast_reads
