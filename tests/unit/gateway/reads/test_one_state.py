"""The index, filter and body of a response come from one state, also if the catalog changes during the read."""

from itertools import count

import pytest

from rostra.common.model.catalog import Node, Registration, Service
from rostra.gateway.reads import large_lists, slices

from .blocking import block

FILTERS = ["node-meta=zone:dmz", "filter=dmz+in+ServiceTags"]


def register(world, name, zone="dmz", port=0):
    node = Node(zone, "10.0.0.1", meta={"zone": zone})
    return world.hub.apply(Registration(node, service=Service(name, name, tags=(zone,), port=port)))


@pytest.mark.parametrize(
    ("query", "is_large", "has_rival"),
    [("near=_agent", False, True), ("near=_agent", True, False), ("near=_agent", True, True), ("pretty", True, False)],
)
async def test_the_index_of_a_list_that_is_rendered_in_slices_names_its_body(world, monkeypatch, query, is_large, has_rival):
    index_of_port, rows = [register(world, "web")], slices.SlicedRenderer.rows

    async def rows_during_a_change(self, read, views):
        index_of_port.append(register(world, "web", port=len(index_of_port)))
        if has_rival:  # another client reads the same list
            read.results.refresh(world.hub.peek(read.topics).views)
        return await rows(self, read, views)

    monkeypatch.setattr(slices.SlicedRenderer, "rows", rows_during_a_change)
    if is_large:
        monkeypatch.setattr(slices, "MAX_UNSLICED_ENTRIES", 0)
        monkeypatch.setattr(large_lists, "MAX_INDENT_BYTES", 0)
    response = await world.get(f"/v1/health/service/web?index=1000&wait=1ms&{query}")
    assert len(index_of_port) > 1
    assert response.index == index_of_port[response.json[0]["Service"]["Port"]]


@pytest.mark.parametrize("query", FILTERS)
@pytest.mark.parametrize("changes", [1, 20])
async def test_a_filter_applies_to_services_that_are_added_during_the_read(world, monkeypatch, query, changes):
    matching, read, numbers = {"web": register(world, "web")}, world.hub.read, count()
    await world.get(f"/v1/catalog/services?{query}")

    async def read_during_a_change(topics, consistency):
        if len(topics) > 1 and (number := next(numbers)) < changes:
            matching[f"in-{number}"] = register(world, f"in-{number}")
            register(world, f"out-{number}", zone="lan")
        return await read(topics, consistency)

    monkeypatch.setattr(world.hub, "read", read_during_a_change)
    response = await world.get(f"/v1/catalog/services?{query}")
    assert set(response.json) == {name for name, index in matching.items() if index <= response.index}
    assert 1 < len(matching) < 5, "the read must end while services are still being added"


@pytest.mark.parametrize("query", FILTERS)
async def test_a_new_service_wakes_a_filtered_list(world, query):
    index = register(world, "web")
    waiting = await block(world, f"/v1/catalog/services?{query}&index={index}")
    index = register(world, "new")
    response = await waiting.receive()
    assert (set(response.json), response.index) == ({"web", "new"}, index)
