"""A refused transaction leaves little in the memory of the servers."""

import pytest

from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    KeyOperation,
    KeyVerb,
    NodeOperation,
    Operation,
    ServiceOperation,
    Transaction,
)

from ..conftest import World

LONG = "x" * 100_000


@pytest.mark.parametrize(
    "operation",
    [
        KeyOperation(KeyVerb.CHECK_SESSION, b"a", session=LONG),
        NodeOperation(CatalogVerb.GET, Node(LONG, "")),
        ServiceOperation(CatalogVerb.GET, "a", Service(id=LONG, name="web")),
        CheckOperation(CatalogVerb.GET, Check(node="a", check_id=LONG, name="c")),
    ],
)
async def test_an_overlong_name_is_not_remembered(in_process_world: World, operation: Operation) -> None:
    _, result = await in_process_world.keys.transact(Transaction((KeyOperation(KeyVerb.SET, b"a"), operation)))
    assert [each.operation for each in result.errors] == [1]
    assert sum(len(str(each.error)) for each in in_process_world.role.driver.state.results.capture().values()) < 1000
