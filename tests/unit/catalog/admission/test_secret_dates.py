"""The dates at which the secrets came into use."""

from msgspec.structs import astuple, replace

from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.common.model.access import SetSecrets
from rostra.common.model.admission import ClusterSecrets, SecretDates

from ..helpers import Book, load, save

FIRST = ClusterSecrets("ca", "key", (b"old",), "consul")


def dates_after(book: Book, at_s: int, **changes: object) -> list[int]:
    """In seconds: the first secrets, the gossip key, the authority and the backup key. They have passed through a snapshot."""
    book.later_s, old = at_s, book.state.store.access.cluster_secrets or FIRST
    book.ok(SetSecrets(replace(old, epoch=old.epoch + 1, **changes)))
    return [each // 10**9 for each in astuple(load(save(book.state)).store.access.secrets.get(SINGLETON_KEY).dates)]


def test_each_secret_has_the_date_from_which_it_is_used() -> None:
    book = Book()
    assert dates_after(book, 1) == [1, 0, 0, 0]
    assert dates_after(book, 2, gossip_keys=(b"old", b"new")) == [1, 0, 0, 0]
    assert dates_after(book, 3, gossip_keys=(b"new", b"old")) == [1, 3, 0, 0]
    assert dates_after(book, 4, gossip_keys=(b"new",), authority="next") == [1, 3, 4, 0]
    assert dates_after(book, 5, seal_to="age1") == [1, 3, 4, 5]


def test_after_a_snapshot_without_dates_only_a_changed_secret_has_one() -> None:
    book = Book()
    dates_after(book, 1)
    secrets = book.state.store.access.secrets
    secrets.set(SINGLETON_KEY, replace(secrets.get(SINGLETON_KEY), dates=SecretDates()))
    assert dates_after(book, 2, authority="next") == [0, 0, 2, 0]
