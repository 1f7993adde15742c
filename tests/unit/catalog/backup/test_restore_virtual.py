"""A restore keeps the current instances of virtual nodes."""

from random import Random
from types import SimpleNamespace

import pytest

from rostra.catalog.backup.restore_upload import _is_recovery, restore
from rostra.catalog.core import restore_virtual
from rostra.catalog.core.restore_trust import BackupOrigin
from rostra.catalog.core.snapshot import empty_state
from rostra.common.model.catalog import Deregistration, HealthStatus, Registration
from rostra.common.model.commands import encode_command
from rostra.common.model.virtual_nodes import VIRTUAL_LEVEL, virtual_node

from ..helpers import ID_1, Book, check, load, registration, save, service, session
from .restoring import file_of


def instance(name, address="", *, port=80, check_id="", status=HealthStatus.PASSING):
    checks = (check(check_id or name, status, service_id=name),)
    return Registration(virtual_node(address), service=service("web", name, port=port), checks=checks)


def book_with(*commands):
    book = Book()
    for command in commands:
        book.ok(command)
    return book


def instances(book):
    store = book.state.store
    return {key: (each, store.checks_of(*key)) for key, each in store.services.items()}


async def restored(book, file, before_part=lambda part: None):
    """Returns the command level of each part."""
    levels = []

    async def chunks():
        yield file

    async def propose(part):
        encoded = encode_command(part, b"")
        levels.append(encoded.level)
        before_part(encoded.command)
        return book.ok(encoded.command).outcome.index

    async for _ in restore(chunks(), lambda: book.state, propose, own_cluster="cluster"):
        pass
    return levels


@pytest.mark.parametrize("in_consuls_format", [False, True])
async def test_current_instances_win_and_those_only_in_the_backup_return(in_consuls_format):
    file = file_of(book_with(instance("both", check_id="old"), instance("saved")).state, in_consuls_format=in_consuls_format)
    book = Book(empty_state(100, 1, 0))
    book.ok(instance("both", port=81))
    book.ok(instance("New", "10.0.0.7"))
    expected = instances(book)
    book.ok(registration("agentless-ordinary", service=service()))
    await restored(book, file)
    found = instances(book)
    assert found.pop(("agentless", "saved"))
    assert found == expected


async def test_a_saved_instance_does_not_return_without_its_check():
    book = book_with(instance("new", check_id="shared"))
    await restored(book, file_of(book_with(instance("old", check_id="shared")).state))
    assert list(instances(book)) == [("agentless", "new")]


async def test_only_virtual_instances_require_the_new_level():
    locks = book_with(Registration(virtual_node("")), session(node="agentless"))
    assert max(await restored(locks, file_of(locks.state))) < VIRTUAL_LEVEL
    assert min(await restored(Book(), file_of(book_with(instance("a")).state))) == VIRTUAL_LEVEL


async def test_a_session_survives_if_its_check_recovers_before_the_last_part():
    book = book_with(instance("a"), session(node="agentless", service_checks=("a",), ttl="60s"))
    file = file_of(book.state)
    book.ok(instance("a", status=HealthStatus.CRITICAL))
    await restored(book, file, lambda part: part.last and book.ok(instance("a")))
    assert ID_1 in book.state.store.sessions


async def test_each_part_copies_at_most_one_batch(monkeypatch):
    book, counts, copy = book_with(*(instance(f"i{number}") for number in range(150))), [], restore_virtual._copy

    def counted(*arguments):
        counts[-1] += 1
        copy(*arguments)

    monkeypatch.setattr(restore_virtual, "_copy", counted)
    await restored(book, file_of(Book().state), lambda part: counts.append(0))
    assert counts == [0, 64, 64, 22, 0]


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(10))
async def test_concurrent_changes_are_kept_also_by_a_server_that_restarts(seed, monkeypatch):
    monkeypatch.setattr(restore_virtual, "BATCH_INSTANCES", 3)
    rng, book, restarting, expected = Random(seed), Book(), Book(), {}

    def change(count):
        for _ in range(count):
            name, address = f"i{rng.randrange(8)}", rng.choice(["", "10.0.0.7"])
            node = virtual_node(address).name
            added = instance(name, address, port=rng.choice([80, 80, 81]), status=rng.choice([HealthStatus.PASSING, HealthStatus.CRITICAL]))
            command = rng.choice([added, added, added, Deregistration(node, name), Deregistration(node, check_id=name)])
            book.ok(command)
            restarting.ok(command)

    def before_part(part):
        nonlocal expected
        change(3)
        expected = instances(book)
        restarting.state = load(save(restarting.state))
        restarting.ok(part)

    change(40)
    await restored(book, file_of(Book().state), before_part)
    assert instances(book) == expected
    assert save(restarting.state) == save(book.state)


@pytest.mark.parametrize(
    ("cluster", "index", "origin", "own", "expected"),
    [
        pytest.param("own", 5, None, "own", False, id="own backup"),
        pytest.param("own", 500, BackupOrigin.THIS, "own", True, id="storage rollback"),
        pytest.param("other", 5, None, "own", True, id="open cluster"),
        pytest.param("ancestor", 5, None, "own", False, id="long after a recovery"),
        pytest.param("other", 5, BackupOrigin.LOST, "own", True, id="same CA"),
        pytest.param("other", 5, BackupOrigin.OTHER, "own", False, id="staging"),
        pytest.param("ancestor", 5, BackupOrigin.THIS, "", True, id="repeated -init-from"),
    ],
)
def test_only_a_recovery_trusts_the_instances_of_the_file(cluster, index, origin, own, expected):
    state = empty_state(100, 1, 0)
    state.ancestors = ("ancestor",)
    assert _is_recovery(SimpleNamespace(cluster=cluster, index=index), origin, own, state) is expected
