"""Groups of keys, while they grow beyond a tuple and shrink again."""

import random

import pytest

from rostra.catalog.store.key_groups import MAX_TUPLE, KeyGroups

pytestmark = pytest.mark.ci


def test_groups_have_their_keys_in_order_at_every_size():
    rng, groups, model = random.Random(1), KeyGroups(), {}
    keys = [(f"node-{number % 7}", f"id-{number}") for number in range(3 * MAX_TUPLE)]
    for names in (("a", "b"), ("a",), ("b", None), (None,)):
        for key in rng.sample(keys, len(keys)):
            before, model[key] = model.get(key), rng.choice(names)
            groups.move(key, before, model[key])
            for name in "ab":
                wanted = sorted(each for each, group in model.items() if group == name)
                assert (list(groups.of(name)), name in groups) == (wanted, bool(wanted))
