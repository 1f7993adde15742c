"""Snapshots are asked of the catalog that the views live on; an agent that has just started waits for one."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from rostra.agent.upstream.current_catalog import CurrentCatalog
from rostra.agent.upstream.snapshots import CatalogSnapshots
from rostra.errors import NoServers


class Catalogs:
    """``found`` are the addresses."""

    def __init__(self, *found: str) -> None:
        self.found = found

    def candidates(self) -> list[Any]:
        return [SimpleNamespace(address=address, channel=Channel()) for address in self.found]


class Channel:
    """Says that it was used."""

    def stream_stream(self, *_: object, **__: object) -> Any:
        return self._reached

    unary_stream = unary_unary = stream_unary = stream_stream

    def _reached(self, *_: object, **__: object) -> Any:
        raise LookupError("a catalog was asked")


async def test_a_request_waits_until_the_views_have_a_catalog() -> None:
    views = SimpleNamespace(upstream="")
    asked = asyncio.ensure_future(CatalogSnapshots(CurrentCatalog(Catalogs("here"), views)).save())
    await asyncio.sleep(0)
    assert not asked.done()
    views.upstream = "here"
    with pytest.raises(LookupError):
        await asked


async def test_without_one_it_is_refused_in_the_end_with_the_cause_that_the_views_know() -> None:
    views = SimpleNamespace(upstream="", no_leader_error=NoServers)
    with pytest.raises(NoServers):
        await CatalogSnapshots(CurrentCatalog(Catalogs(), views, hold_s=0.0)).save()
