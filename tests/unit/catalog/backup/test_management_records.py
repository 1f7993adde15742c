"""What a restore keeps of the ACL records in a cluster that is not secure."""

import pytest

from rostra.catalog.store.access_tables import SINGLETON_KEY
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    BeginAccess,
    Link,
    RemoveAccess,
    Role,
    SetAccess,
    Token,
)

from ..helpers import Book, op
from .restoring import file_of
from .uploading import upload

OLD, CURRENT, BY_ROLE, ORDINARY, ROLE = (f"{letter * 8}-1111-4000-8000-000000000000" for letter in "abcde")
MANAGEMENT = (Link(MANAGEMENT_POLICY),)


def token(accessor, **fields):
    return Token(accessor, accessor.replace("1111", "2222"), **fields)


def bootstrapped(accessor):
    book = Book()
    book.ok(BeginAccess(token(accessor)))
    return book


def current_cluster():
    book = bootstrapped(CURRENT)
    book.ok(SetAccess(Role(ROLE, "admins", policies=MANAGEMENT), create=True))
    book.ok(SetAccess(token(BY_ROLE, roles=(Link(ROLE),)), create=True))
    book.ok(SetAccess(token(ORDINARY), create=True))
    return book


def without_acls():
    book = Book()
    book.ok(op("set", b"saved", b"value"))
    return book


def before_the_bootstrap():
    book = Book()
    book.ok(BeginAccess())
    return book


def with_deleted_management_token():
    book = bootstrapped(OLD)
    book.ok(RemoveAccess(AccessKind.TOKEN, OLD))
    return book


def with_expired_management_token():
    book = with_deleted_management_token()
    book.ok(SetAccess(token(OLD, policies=MANAGEMENT, expiration_time_ns=10**18), create=True))
    return book


@pytest.mark.parametrize("saved", [without_acls, before_the_bootstrap, with_deleted_management_token, with_expired_management_token])
async def test_the_management_tokens_stay_if_the_backup_has_none(saved):
    book = current_cluster()
    result = (await upload(book, file_of(saved().state)))[-1]
    access = book.state.store.access
    assert SINGLETON_KEY in access.bootstraps
    assert {key for key, _ in access.tokens.items()} - {OLD} == {ANONYMOUS_TOKEN, CURRENT, BY_ROLE}
    assert [access.tokens.get(each).policies for each in (CURRENT, BY_ROLE)] == [MANAGEMENT] * 2
    assert MANAGEMENT_POLICY in access.policies
    assert result.warnings[-1].endswith("the current ones were kept: 2")


async def test_a_backup_with_a_management_token_replaces_them():
    book = current_cluster()
    result = (await upload(book, file_of(bootstrapped(OLD).state)))[-1]
    assert {key for key, _ in book.state.store.access.tokens.items()} == {ANONYMOUS_TOKEN, OLD}
    assert result.warnings == ()


async def test_a_cluster_that_was_never_bootstrapped_can_still_be():
    book = before_the_bootstrap()
    await upload(book, file_of(without_acls().state))
    book.ok(BeginAccess(token(CURRENT)))
