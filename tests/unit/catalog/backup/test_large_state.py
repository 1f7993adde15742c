"""A state in Consul's format is encoded once if it is small, and otherwise twice."""

from rostra.catalog.backup import backup
from rostra.catalog.backup.backup import Backup

from ..helpers import Book, op


def test_a_state_that_is_not_held_in_memory_gives_the_same_file(monkeypatch):
    book = Book()
    for number in range(300):
        book.do(op("set", b"key-%d" % number, bytes(1000)))
    held = b"".join(Backup(book.state, "cluster", "dc1", in_consuls_format=True).file())
    monkeypatch.setattr(backup, "MAX_KEPT_BYTES", 200_000)
    assert b"".join(Backup(book.state, "cluster", "dc1", in_consuls_format=True).file()) == held
