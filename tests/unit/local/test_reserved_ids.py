"""The token of a service cannot take the ID of a check that belongs to the node, or to another service."""

from pathlib import Path

import pytest

from rostra.errors import BadRequest

from .guarded_node import guarded_node
from .registrations import check, registration


@pytest.mark.parametrize("check_id", ["serfHealth", "SERFhealth", "_node_unchecked", "_node_maintenance", "_service_maintenance:d1"])
async def test_a_reserved_id_is_refused(tmp_path: Path, check_id: str) -> None:
    async with guarded_node(tmp_path) as node:
        before = node.state
        for method, request in (("RegisterCheck", check(check_id, "w1")), ("RegisterService", registration("w2", "web", check_id))):
            with pytest.raises(BadRequest, match=f'CheckID "{check_id}" is reserved'):
                await node.call("web", method, request)
        assert node.state == before


async def test_the_owner_may_use_the_ids_of_maintenance_but_not_that_of_gossip(tmp_path: Path) -> None:
    async with guarded_node(tmp_path) as node:
        await node.call("web", "RegisterCheck", check("_service_maintenance:w1", "w1"))
        await node.call("node", "RegisterCheck", check("_node_maintenance"))
        with pytest.raises(BadRequest, match="is reserved"):
            await node.call("node", "RegisterCheck", check("serfHealth"))


async def test_an_id_in_another_case_needs_the_right_on_what_it_replaces_in_the_catalog(tmp_path: Path) -> None:
    async with guarded_node(tmp_path) as node:
        others = [each.check_id.upper() for each in node.state[1].values() if each.service_id != "w1"]
        assert len(others) == 2
        for check_id in others:
            assert not await node.may("web", "RegisterCheck", check(check_id, "w1"))
            assert not await node.may("web", "RegisterService", registration("w2", "web", check_id))
        assert not await node.may("web", "RegisterService", registration("D1", "web"))
        assert await node.may("web", "RegisterService", registration("W1", "web"))
