"""A pytest plugin that puts each test into its tier (CONTRIBUTING.md#test-tiers).

``pytest`` alone runs the tier ``quick``. ``-m`` selects other tiers, and a path without ``-m`` runs every test below it. A property test
of the tier ``quick`` draws only a few examples there, and runs again in the tier ``ci`` with all of them.
"""

from functools import cache
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test, settings

TESTS = Path(__file__).parents[1]
DEFAULT_TIERS = {
    "unit": "quick",
    "scenarios": "quick",
    "smoke": "quick",
    "static": "ci",
    "simulation": "ci",
}
"""By directory in ``tests``. The default of every other directory is ``full``."""
FEW_EXAMPLES = 15


def examples(count):
    """Returns the ``max_examples`` of a property test: ``count``, or a few in a run of the tier ``quick``."""
    return min(count, FEW_EXAMPLES) if settings().max_examples == FEW_EXAMPLES else count


@cache
def default_tier(path):
    return DEFAULT_TIERS.get(path.relative_to(TESTS).parts[0], "full")


def tiers_of(item):
    """Returns ``ci`` for a marked test, and otherwise the tier of the directory. Every property test is in ``ci``."""
    if item.get_closest_marker("ci"):
        return ["ci"]
    tier = default_tier(item.path)
    if is_hypothesis_test(getattr(item, "obj", None)):
        return ["quick", "ci"] if tier == "quick" else ["ci"]
    return [tier]


def pytest_configure(config):
    if not config.option.file_or_dir and not config.option.markexpr:
        config.option.markexpr = "quick"
    if config.option.markexpr == "quick":
        settings.register_profile("few", settings(), max_examples=FEW_EXAMPLES)
        settings.load_profile("few")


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
    for tier in tiers_of(item):
        item.add_marker(tier)
