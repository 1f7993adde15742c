"""A topic never lies, and no read misses what was committed before it began: thousands of steps for each seed, on a simulated clock."""

import pytest

from rostra.catalog.topics import publisher
from rostra.common.model import log_position

from .world import TOPICS, World

SEEDS = range(10)
STEPS = 400


def trouble(world: World) -> None:
    """One thing that happens to it."""
    rng = world.rng
    catalog = rng.choice(world.catalogs)
    match rng.randrange(19):
        case 0 | 1 | 2 | 3 | 4 | 5:
            world.commit(world.random_command())
        case 6:
            for _ in range(10):
                world.commit(world.random_command())
        case 7:
            rng.choice(world.hubs).break_off()
        case 8:
            catalog.is_frozen = True
        case 9 | 10:
            catalog.thaw()
        case 11:
            catalog.take_snapshot_of(rng.choice(world.catalogs))
        case 12:
            world.has_leader = rng.random() < 0.7
        case _:
            rng.choice(world.hubs).read(rng.sample(TOPICS, 2))


RINGS = {"ring": publisher.MAX_RING_DELTAS, "small ring": 4}


@pytest.mark.small_tables
@pytest.mark.parametrize("ring", RINGS)
@pytest.mark.parametrize("seed", SEEDS)
def test_views_are_what_the_catalog_was_and_no_read_misses_what_was_committed(
    seed: int, ring: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = {"ring_deltas": RINGS[ring], "ring_bytes": publisher.MAX_RING_BYTES}
    monkeypatch.setattr(publisher.Publisher.__init__, "__kwdefaults__", limits)
    world = World(seed)
    for _ in range(STEPS):
        trouble(world)
        world.run(world.some(0.05))
    calm_down(world)
    assert [hub.drops for hub in world.hubs] == [0, 0], "a server that lags was taken for one whose log was put back"


@pytest.mark.small_tables
@pytest.mark.parametrize("stamps", [log_position.MAX_STAMPS, 8], ids=["timeline", "short timeline"])
@pytest.mark.parametrize("seed", SEEDS[:5])
def test_after_the_log_was_put_back_no_read_shows_what_it_has_lost(seed: int, stamps: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_position, "MAX_STAMPS", stamps)
    world = World(seed)
    for step in range(1, STEPS):
        trouble(world)
        if step % 60 == 0:
            world.put_back(max(0, world.committed - world.rng.choice((1, 3, 30))))
            for _ in range(world.rng.choice((0, 0, 3, 40))):  # before any hub is back
                world.commit(world.random_command())
        world.run(world.some(0.05))
    calm_down(world)
    assert all(hub.drops <= len(world.lost_histories) for hub in world.hubs)


def calm_down(world: World) -> None:
    """Ends all trouble. Every topic can be read then."""
    world.has_leader = True
    for catalog in world.catalogs:
        catalog.thaw()
    world.run(10.0)
    for hub in world.hubs:
        assert hub.done > STEPS / 40
        for topic in TOPICS:
            before = hub.done
            hub.read([topic])
            world.run(2.0)
            assert hub.done > before, f"a read of {topic} is not answered"
