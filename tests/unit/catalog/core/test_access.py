"""The records of access control in the state machine."""

import pytest

from rostra.catalog.acl.lists import Filters, list_page
from rostra.catalog.authorization.access_reads import find_record, resolve
from rostra.common.model.access import (
    ANONYMOUS_TOKEN,
    MANAGEMENT_POLICY,
    AccessKind,
    AuthMethod,
    BeginAccess,
    BindingRule,
    ExpireTokens,
    Link,
    Policy,
    RemoveAccess,
    Role,
    SetAccess,
    Token,
    change_hash,
)
from rostra.common.model.commands import command_from_proto, command_to_proto, level_of
from rostra.errors import BadRequest, PermissionDenied, RostraError

from ..backup.restoring import file_of, restore
from ..helpers import ID_1, ID_2, ID_3, Book, load, save
from .acl_state import SECRET
from .acl_state import book as book


def token(book: Book, secret: str = SECRET, time_ns: int = 0) -> Token:
    found = resolve(book.state.store.access, secret, time_ns)
    assert found is not None
    return found.token


def test_a_secret_finds_its_token_with_the_policies_of_its_roles(book: Book) -> None:
    found = resolve(book.state.store.access, SECRET, 0)
    assert found is not None
    assert found.token.policies == (Link(ID_1, "p1"),)
    assert [policy.name for policy in found.policies] == ["p1"]
    assert [role.name for role in found.roles] == ["r1"]
    assert resolve(book.state.store.access, SECRET.upper(), 0) is None
    assert resolve(book.state.store.access, ID_3, 0) is None


def test_a_request_without_a_token_has_the_anonymous_one(book: Book) -> None:
    assert token(book, "").accessor_id == token(book, "anonymous").accessor_id == ANONYMOUS_TOKEN


def test_links_show_the_present_name_and_vanish_with_the_policy(book: Book) -> None:
    before = token(book)
    book.ok(SetAccess(Policy(ID_1, "renamed")))
    assert token(book).policies == (Link(ID_1, "renamed"),)
    book.ok(RemoveAccess(AccessKind.POLICY, ID_1))
    assert token(book).policies == ()
    assert token(book).modify_index == before.modify_index
    role = find_record(book.state.store.access, AccessKind.ROLE, "", "R1")
    assert isinstance(role, Role)
    assert role.policies == ()


@pytest.mark.parametrize(
    ("command", "text"),
    [
        (SetAccess(Policy(ID_2, "P1"), create=True), 'Invalid Policy: A Policy with Name "P1" already exists'),
        (SetAccess(Policy(MANAGEMENT_POLICY, "p1")), 'Invalid Policy: A policy with name "p1" already exists'),
        (SetAccess(Policy(ID_2, "p2")), f"cannot find policy {ID_2}"),
        (SetAccess(Policy(MANAGEMENT_POLICY, "m")), "Changing the Rules for the builtin global-management policy is not permitted"),
        (SetAccess(Role(ID_1, "R1"), create=True), 'Invalid Role: A Role with Name "R1" already exists'),
        (SetAccess(Role(ID_2, "r1", policies=(Link(ID_3),))), f'No such ACL policy with ID "{ID_3}"'),
        (SetAccess(Token(ID_3, ID_1), create=True), "Invalid Token: AccessorID is already in use"),
        (SetAccess(Token(ID_1, SECRET), create=True), "Invalid Token: SecretID is already in use"),
        (SetAccess(Token(ID_1, ID_3), create=True), "Invalid Token: SecretID is already in use"),
        (SetAccess(Token(ID_1, ID_2, roles=(Link(ID_1),)), create=True), f'No such ACL role with ID "{ID_1}"'),
        (SetAccess(Token(ID_1)), f'Cannot find token "{ID_1}"'),
        (SetAccess(Token(ID_3, ID_1)), "Changing a tokens SecretID is not permitted"),
        (SetAccess(Token(ID_3, is_local=True)), f"cannot toggle local mode of {ID_3}"),
        (SetAccess(Token(ID_3, expiration_time_ns=5)), f"Cannot change expiration time of {ID_3}"),
        (SetAccess(Token(ID_3, auth_method="m")), f"Cannot change AuthMethod of {ID_3}"),
        (SetAccess(BindingRule(ID_1, "m", "role", "r"), create=True), 'cannot find auth method with name "m"'),
        (SetAccess(BindingRule(ID_1, "m", "role", "r")), f"cannot find binding rule {ID_1}"),
        (RemoveAccess(AccessKind.POLICY, MANAGEMENT_POLICY), "Delete operation not permitted on the builtin global-management policy"),
        (RemoveAccess(AccessKind.TOKEN, ANONYMOUS_TOKEN), "Delete operation not permitted on the anonymous token"),
    ],
)
def test_what_contradicts_the_state_is_refused_with_consuls_text(book: Book, command: SetAccess | RemoveAccess, text: str) -> None:
    assert str(book.refusal(command)) == text


def test_an_update_keeps_what_never_changes(book: Book) -> None:
    old = token(book)
    book.ok(SetAccess(Token(ID_3, description="new")))
    new = token(book)
    assert (new.description, new.policies, new.create_index, new.create_time_ns) == ("new", (), old.create_index, old.create_time_ns)


def test_expired_tokens_are_invalid_at_once_and_removed_by_a_command(book: Book) -> None:
    book.ok(SetAccess(Token(ID_1, ID_2, expiration_time_ns=10**9), create=True))
    assert token(book, ID_2, 10**9 - 1).accessor_id == ID_1
    assert resolve(book.state.store.access, ID_2, 10**9) is None
    book.ok(ExpireTokens())
    assert ID_1 in book.state.store.access.tokens
    book.later_s = 1.0
    book.ok(ExpireTokens())
    assert ID_1 not in book.state.store.access.tokens
    assert ID_3 in book.state.store.access.tokens
    assert book.state.store.access.tokens.next_expiration_ns == 0


def test_an_auth_method_takes_its_rules_and_tokens_with_it(book: Book) -> None:
    book.ok(SetAccess(AuthMethod("m", "jwt")))
    book.ok(SetAccess(BindingRule(ID_1, "m", "role", "r1"), create=True))
    book.ok(SetAccess(Token(ID_1, ID_2, auth_method="m"), create=True))
    assert str(book.refusal(SetAccess(AuthMethod("M", "kubernetes")))) == "the Type field of an Auth Method is immutable"
    book.ok(RemoveAccess(AccessKind.AUTH_METHOD, "M"))
    access = book.state.store.access
    assert (len(access.auth_methods), len(access.binding_rules), ID_1 in access.tokens, ID_3 in access.tokens) == (0, 0, False, True)


def test_the_first_management_token_is_made_once_unless_the_reset_index_is_given() -> None:
    book = Book()
    index = book.ok(BeginAccess(Token(ID_1, ID_1))).outcome.index
    assert token(book, ID_1).policies == (Link(MANAGEMENT_POLICY, "global-management"),)
    closed = book.refusal(BeginAccess(Token(ID_2, ID_2)))
    assert isinstance(closed, PermissionDenied)
    assert str(closed) == f"Permission denied: ACL bootstrap no longer allowed (reset index: {index})"
    wrong = str(book.refusal(BeginAccess(Token(ID_2, ID_2), reset_index=9999)))
    assert wrong == f"Invalid bootstrap reset index (specified 9999, reset index: {index})"
    book.ok(BeginAccess(Token(ID_2, ID_2), reset_index=index))
    assert token(book, ID_1)
    assert isinstance(book.refusal(BeginAccess(Token(ID_3, ID_3), reset_index=index)), RostraError)


def test_a_configured_management_token_is_made_once_and_closes_the_bootstrap() -> None:
    book = Book()
    book.ok(BeginAccess(Token(ID_1, "root"), configured=True))
    book.ok(BeginAccess(Token(ID_2, "root"), configured=True))
    assert token(book, "root").accessor_id == ID_1
    assert isinstance(book.refusal(BeginAccess(Token(ID_2, ID_2))), PermissionDenied)


async def test_lists_are_filtered_and_have_no_secrets(book: Book) -> None:
    async def found(kind: AccessKind, **filters: str) -> list[str]:
        records, _ = await list_page(book.state.store.access, kind, Filters(**filters).predicate(kind))
        assert not any(record.token.secret_id for record in records)
        return [record.token.accessor_id or record.role.id for record in records]

    assert await found(AccessKind.TOKEN) == [ANONYMOUS_TOKEN, ID_3]
    assert await found(AccessKind.TOKEN, policy=ID_1) == [ID_3]
    assert await found(AccessKind.TOKEN, role=ID_2) == [ID_3]
    assert await found(AccessKind.TOKEN, auth_method="m") == await found(AccessKind.TOKEN, service="absent") == []
    assert await found(AccessKind.TOKEN, expression="Policies.ID == `x` or Description == `Anonymous Token`") == [ANONYMOUS_TOKEN]
    assert await found(AccessKind.ROLE, policy=ID_3) == []
    with pytest.raises(BadRequest):
        await found(AccessKind.TOKEN, expression="SecretID == x")


def test_a_snapshot_has_everything(book: Book) -> None:
    book.ok(SetAccess(AuthMethod("m", "jwt", max_token_ttl_ns=60 * 10**9, config='{"JWKSURL":"x"}')))
    book.ok(SetAccess(BindingRule(ID_1, "m", "role", "r1", "value.x == a"), create=True))
    book.ok(BeginAccess(Token(ID_1, ID_1)))
    copy = load(save(book.state))
    assert save(copy) == save(book.state)
    assert token(Book(copy)) == token(book)
    assert isinstance(Book(copy).refusal(BeginAccess(Token(ID_2, ID_2))), PermissionDenied)


@pytest.mark.parametrize(
    "command",
    [
        SetAccess(Token(ID_1, ID_2, "d", (Link(ID_1),), (Link(ID_2),), is_local=True, create_time_ns=5, expiration_time_ns=6), create=True),
        SetAccess(AuthMethod("m", "jwt", "D", "d", 7, "local", '{"a":1}')),
        RemoveAccess(AccessKind.BINDING_RULE, ID_1),
        BeginAccess(Token(ID_1, "x"), configured=True, reset_index=4),
        BeginAccess(),
        ExpireTokens(),
    ],
)
def test_commands_survive_the_log_and_need_level_2(command: SetAccess | RemoveAccess | BeginAccess | ExpireTokens) -> None:
    message = command_to_proto(command)
    assert command_from_proto(message) == command
    assert level_of(message) == 2


def test_hashes_are_those_of_consul() -> None:
    """Of objects that Consul 1.8.7 made."""
    assert change_hash(Token(ID_1, ID_2)) == "NLOoV2WBU8ieJIrYXXx8NRb5C2xU61pVVWRDLEIMxlU="
    assert change_hash(Token(ID_1, ID_2, is_local=True)) == "phJYEP8TihveNo6aOJCxLxq34AAOhSYayisOMnod+Kc="
    assert change_hash(Policy(ID_1, "p1", rules='key "a" { policy = "read" }')) == "akVyv42i7Uk+0CrII9ipCLJzLGJsmj5o4OjGiIzNko0="
    assert change_hash(Policy(ID_1, "p2", rules='foo = "read"', datacenters=("x",))) == "3Up+wvgu9sYEH6SSQ322pBjy5RGnzOJf5MhT9rsaeZU="


def test_secrets_are_not_in_the_texts_of_records() -> None:
    assert SECRET not in repr(SetAccess(Token(ID_1, SECRET)))
    assert SECRET not in f"{BeginAccess(Token(ID_1, SECRET))}"


def test_a_restore_brings_back_the_tokens_and_moves_the_reset_index(book: Book) -> None:
    book.ok(BeginAccess(Token(ID_1, ID_1)))
    other = Book()
    other.ok(BeginAccess(Token(ID_2, ID_2)))
    restore(other, file_of(book.state))
    assert token(other).roles == (Link(ID_2, "r1"),)
    assert resolve(other.state.store.access, ID_2, 0) is None
    closed = str(other.refusal(BeginAccess(Token(ID_2, ID_2))))
    assert closed.endswith(f"(reset index: {other.state.applied_index - 1})")


def test_a_backup_with_a_name_twice_ends_no_process() -> None:
    """No rostra writes one."""
    book = Book()
    for record_id in (ID_1, ID_2):
        book.state.store.access.policies.set(record_id, Policy(record_id, "same"))
    book.state.store.commit()
    other = Book()
    restore(other, file_of(book.state))
    for record_id in (ID_1, ID_2):
        other.ok(RemoveAccess(AccessKind.POLICY, record_id))
    assert other.state.store.access.policies.find("same") is None
