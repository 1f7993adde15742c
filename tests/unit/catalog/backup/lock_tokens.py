"""Takes locks to read their fencing tokens."""

from rostra.catalog.core.snapshot import empty_state

from ..helpers import ID_1, Book, op, registration, session


def log_at(index):
    book = Book(empty_state(index, 1, 0))
    book.ok(registration("a"))
    book.ok(session())
    return book


def next_token(book, key=b"leader"):
    book.run(op("lock", key, session=ID_1), op("unlock", key, session=ID_1))
    return book.key(key).lock_index
