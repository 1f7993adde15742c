"""A pytest plugin that puts each test into exactly one tier (CONTRIBUTING.md#test-tiers).

``pytest`` alone runs the tier ``quick``. ``-m`` selects other tiers, and a path without ``-m`` runs every test below it.
"""

from functools import cache
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

TESTS = Path(__file__).parents[1]
DEFAULT_TIERS = {
    "unit": "quick",
    "scenarios": "quick",
    "smoke": "quick",
    "static": "ci",
    "simulation": "ci",
}
"""By directory in ``tests``. The default of every other directory is ``full``."""


@cache
def default_tier(path):
    return DEFAULT_TIERS.get(path.relative_to(TESTS).parts[0], "full")


def tier_of(item):
    """Returns ``ci`` for a marked test or a property test, and otherwise the tier of the directory."""
    if item.get_closest_marker("ci") or is_hypothesis_test(getattr(item, "obj", None)):
        return "ci"
    return default_tier(item.path)


def pytest_configure(config):
    if not config.option.file_or_dir and not config.option.markexpr:
        config.option.markexpr = "quick"


def pytest_ignore_collect(collection_path, config):
    """Skips the imports of other tiers' directories: they take time, and need libraries that the README's command does not install."""
    if config.option.markexpr == "quick" and collection_path.parent == TESTS and default_tier(collection_path) != "quick":
        return True
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_pycollect_makeitem(collector, name, obj):
    """Skips marked functions early. Creating their items only to deselect them would take each worker seconds."""
    if collector.config.option.markexpr == "quick" and name.startswith("test_"):
        markers = [*collector.own_markers, *getattr(obj, "pytestmark", ())]
        if any(marker.name == "ci" for marker in markers):
            return []
    return None


def pytest_itemcollected(item):
    if item.get_closest_marker("quick") or item.get_closest_marker("full"):
        raise pytest.UsageError(f"{item.nodeid}: only the marker ci can change a test's tier")
    item.add_marker(tier_of(item))
