"""The process itself, by Consul's names."""

import gc

import pytest
from prometheus_client import REGISTRY

from rostra.common.telemetry.runtime import RUNTIME

pytestmark = pytest.mark.ci


def value(name: str) -> float:
    found = REGISTRY.get_sample_value(f"consul_runtime_{name}")
    assert found is not None, name
    return found


async def test_every_gauge_has_a_value() -> None:
    gc.collect()  # there may have been none since the import
    gauges = [name for name in RUNTIME.described if name.startswith("runtime.")]
    assert len(gauges) == 7
    for name in gauges:
        assert value(name.removeprefix("runtime.")) > 0, name
    assert value("sys_bytes") > value("alloc_bytes") / 2


def test_collections_are_counted_with_their_time() -> None:
    runs, pause_ns = value("total_gc_runs"), value("total_gc_pause_ns")
    gc.collect()
    assert value("total_gc_runs") > runs
    assert value("total_gc_pause_ns") > pause_ns
