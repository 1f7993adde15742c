"""A few seeds of ``split_node`` for each layout. ``ROSTRA_SPLIT_NODE_SEEDS=500`` plays more."""

import asyncio
import os
from types import SimpleNamespace

import pytest

from tests.process.sequences.plan import LAYOUTS, generate
from tests.support.virtual_time import in_virtual_time

from .split_node import play

SEEDS = range(int(os.environ.get("ROSTRA_SPLIT_NODE_SEEDS", "4")))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("layout", [name for name in LAYOUTS if "secure" not in name])
@in_virtual_time
async def test_the_processes_agree_on_their_node_its_token_and_its_health(layout, seed, tmp_path, monkeypatch):
    monkeypatch.setattr("rostra.agent.node.relay.time", SimpleNamespace(monotonic=asyncio.get_running_loop().time))
    gossip_address = ("gossip:8511", "10.0.0.1:8511")[seed % 2]
    await play(tmp_path, LAYOUTS[layout], generate(seed, LAYOUTS[layout]), gossip_address, spans_hosts=seed % 4 < 2)
