"""Sets of facts, and their comparison. A fact is a tuple that reads as a sentence, and starts with the name that it is about."""

from contextlib import suppress

from tests.support.waiting import eventually

from .breaks import covers, listed

SETTLE_S = 15.0
ADVICE = """\
Keep what the last release documents. If users gain from a break, add a row with the upgrade step to docs/reference/upgrade-notes.md,
and put <!-- breaks {kind}: NAME --> into it. NAME is the start of a lost fact."""


def assert_kept(kind, released, current):
    """Fails unless the lost facts are exactly those that the upgrade notes list."""
    problems = differences(released, current, listed(kind))
    assert not problems, "\n".join([*problems, ADVICE.format(kind=kind)])


def assert_eventually_kept(kind, read_released, read_current):
    """Compares two agents that may still be applying earlier writes."""
    breaks = listed(kind)
    with suppress(AssertionError):  # the last line names the differences
        eventually(lambda: not differences(read_released(), read_current(), breaks), SETTLE_S)
        return
    assert_kept(kind, read_released(), read_current())


def differences(released, current, breaks):
    lost = sorted(" ".join(str(part) for part in fact if part != "") for fact in released - current)
    return [
        *(f"lost: {fact}" for fact in lost if not any(covers(text, fact) for text in breaks)),
        *(f"listed as a break, but not lost: {text}" for text in breaks if not any(covers(text, fact) for fact in lost)),
    ]


def json_nodes(value, path=""):
    """Yields the path and the value of each node of a JSON document. The items of an array share a path."""
    yield path, value
    if isinstance(value, dict):
        for name, item in value.items():
            yield from json_nodes(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            yield from json_nodes(item, f"{path}[]")
