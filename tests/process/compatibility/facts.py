"""Sets of facts, and their comparison."""

from tests.support.waiting import eventually

SETTLE_S = 15.0


def assert_kept(released, current):
    lost = sorted(" ".join(map(str, fact)) for fact in released - current)
    assert not lost, "\n".join(["These facts of the last release no longer hold:", *lost])


def assert_eventually_kept(read_released, read_current):
    """Compares two agents that may still be applying earlier writes."""
    try:
        eventually(lambda: read_released() <= read_current(), SETTLE_S)
    except AssertionError:
        assert_kept(read_released(), read_current())


def json_nodes(value, path=""):
    """Yields the path and the value of each node of a JSON document. The items of an array share a path."""
    yield path, value
    if isinstance(value, dict):
        for name, item in value.items():
            yield from json_nodes(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from json_nodes(item, f"{path}[]")
