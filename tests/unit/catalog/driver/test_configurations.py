"""The Raft configuration from the leadership stream."""

import asyncio
from types import SimpleNamespace

import pytest

from rostra.catalog.driver.configurations import REPORT_INTERVAL_S, Configurations
from rostra.errors import Timeout
from tests.support.virtual_time import in_virtual_time


def configurations():
    return Configurations(SimpleNamespace(get_configuration=lambda timeout_s: asyncio.sleep(0, "called")))


@pytest.mark.parametrize(("report", "expected"), [("second", "second"), (None, "called")])
@in_virtual_time
async def test_an_old_report_is_never_used(report, expected):
    found = configurations()
    assert await found.get_configuration(1) == "called"
    found.update("first")
    assert await found.get_configuration(1) == "first"
    asyncio.get_running_loop().call_later(REPORT_INTERVAL_S, found.update, report)
    await asyncio.sleep(REPORT_INTERVAL_S / 2)
    assert await found.get_configuration(1) == expected


@in_virtual_time
async def test_a_frozen_consensus_is_noticed_as_soon_as_by_a_call():
    found, clock = configurations(), asyncio.get_running_loop().time
    found.update("first")
    await asyncio.sleep(REPORT_INTERVAL_S)
    began = clock()
    with pytest.raises(Timeout):
        await found.get_configuration(2)
    assert clock() - began == pytest.approx(2, abs=0.01)
