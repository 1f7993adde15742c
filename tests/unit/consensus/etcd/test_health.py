"""What a server says about the etcd cluster that it depends on."""

import asyncio
import logging
import math
from collections.abc import Mapping

import pytest
from prometheus_client import REGISTRY

from rostra.consensus.etcd.failures import Forbidden
from rostra.consensus.etcd.health import Health, is_too_old
from rostra.errors import Unavailable, Unsupported
from rostra.etcd.wire_pb2 import StatusResponse

GIB = 1 << 30


class Cluster:
    """Members that return prepared responses, or nothing."""

    responded_at = -math.inf
    is_full = False

    def __init__(self, **responses: StatusResponse | Forbidden | None) -> None:
        self.responses: Mapping[str, StatusResponse | Forbidden | None] = responses

    @property
    def endpoints(self) -> list[str]:
        return list(self.responses)

    async def status(self, endpoint: str) -> StatusResponse:
        if (response := self.responses[endpoint]) is None:
            raise Unavailable("no answer")
        if isinstance(response, Forbidden):
            raise response
        return response


def status(size: int = 0, quota: int = 0, version: str = "3.5.14") -> StatusResponse:
    return StatusResponse(version=version, db_size=size, db_size_quota=quota)


async def rounds(cluster: Cluster, *later: Mapping[str, StatusResponse | None]) -> Health:
    """Polls once in each state of the cluster."""
    watch = Health(cluster, interval_s=0.0)
    run = asyncio.ensure_future(watch.run())
    for responses in (cluster.responses, *later):
        cluster.responses = responses
        for _ in range(10):
            await asyncio.sleep(0)
            if run.done():
                await run
    run.cancel()
    return watch


@pytest.mark.parametrize(
    ("version", "expected"), [("3.5.13", True), ("3.4.30", True), ("3.5.14", False), ("3.6.0", False), ("main", False)]
)
def test_versions_that_lose_events_are_too_old(version: str, expected: bool) -> None:
    assert is_too_old(version) is expected


async def test_a_server_does_not_start_on_an_etcd_that_is_too_old() -> None:
    with pytest.raises(Unsupported, match=r"b is version 3\.5\.9; rostra requires 3\.5\.14"):
        await rounds(Cluster(a=None, b=status(version="3.5.9")))


async def test_an_etcd_that_becomes_too_old_later_is_only_reported_once(caplog: pytest.LogCaptureFixture) -> None:
    old = {"a": status(version="3.5.9"), "b": status(version="3.5.9")}
    await rounds(Cluster(a=status(), b=None), old, old)
    assert caplog.text.count("requires 3.5.14") == 2


async def test_the_log_warns_before_the_database_is_full(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    cluster = Cluster(a=status(GIB), b=status(int(1.5 * GIB)), c=None)
    watch = await rounds(cluster)
    assert "nearly full" not in caplog.text
    assert watch.stats()["database"] == "1536.0 MiB of 2048 MiB (assumed)"
    assert watch.stats()["answering"] == "2 of 3 members"
    await rounds(cluster, {"a": status(int(1.7 * GIB))}, {"a": status(int(1.72 * GIB))}, {"a": status(int(1.9 * GIB))})
    assert caplog.text.count("nearly full") == 2


async def test_a_size_that_etcd_does_not_report_is_unknown_and_the_log_says_so_once(caplog: pytest.LogCaptureFixture) -> None:
    stats = (await rounds(Cluster(a=Forbidden("etcd rejected the request: permission denied"), b=None))).stats()
    assert [stats[name] for name in ("answering", "database", "space", "version")] == ["1 of 2 members", *3 * ["unknown"]]
    assert [REGISTRY.get_sample_value(f"rostra_etcd_database{name}_bytes") for name in ("", "_quota")] == [None, None]
    assert caplog.text.count("does not tell its size") == 1


@pytest.mark.parametrize(
    ("size", "errors", "space"), [(GIB, [], "enough"), (2 * GIB - 1, [], "nearly full"), (GIB, ["alarm:NOSPACE"], "full")]
)
async def test_a_known_size_is_shown_and_judged(size: int, errors: list[str], space: str) -> None:
    assert (await rounds(Cluster(a=StatusResponse(db_size=size, errors=errors)))).stats()["space"] == space
    assert REGISTRY.get_sample_value("rostra_etcd_database_bytes") == size


async def test_a_quota_that_etcd_reports_counts(caplog: pytest.LogCaptureFixture) -> None:
    await rounds(Cluster(a=status(3 * GIB, 8 * GIB)))
    assert "nearly full" not in caplog.text


async def test_a_full_database_is_an_error_whatever_its_quota(caplog: pytest.LogCaptureFixture) -> None:
    full = StatusResponse(version="3.5.16", db_size=1000, errors=["memberID:1 alarm:NOSPACE "])
    await rounds(Cluster(a=status()), {"a": full}, {"a": full}, {"a": status()}, {"a": full})
    assert caplog.text.count("is full: writes are rejected") == 2
