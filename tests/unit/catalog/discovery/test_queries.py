"""Prepared queries in the state machine. The texts of refusals are those of Consul 1.8.7."""

import pytest
from msgspec.structs import replace

from rostra.common.model.catalog import Deregistration
from rostra.common.model.commands import check_command, command_from_proto, command_to_proto, level_of
from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, RemoveQuery, ServiceQuery, SetQuery
from rostra.common.model.sessions import DestroySession
from rostra.common.model.topics import QUERIES_TOPIC
from rostra.errors import BadRequest, Conflict, NotFound

from ..backup.restoring import file_of, restore
from ..helpers import ID_1, ID_2, ID_3, Book, load, registration, save, session, set_query

FULL = PreparedQuery(
    ID_1,
    "Web",
    ID_2,
    "secret",
    QueryTemplate("name_prefix_match", "^web-(.*)$", remove_empty_tags=True),
    ServiceQuery(
        "web",
        QueryFailover(2, ("dc2",)),
        True,
        ("c",),
        "_agent",
        ("v1", "!v2"),
        {"a": "b"},
        {"c": "d"},
        connect=True,
    ),
    "10s",
)


@pytest.fixture
def book():
    book = Book()
    book.ok(registration("a"))
    book.ok(session(ID_2))
    return book


def test_a_command_has_every_field_and_needs_level_2():
    for command in (SetQuery(FULL, create=True), RemoveQuery(ID_1)):
        message = command_to_proto(command)
        assert (command_from_proto(message), level_of(message)) == (command, 2)
    assert "secret" not in repr(SetQuery(FULL))


def test_a_query_is_created_changed_and_removed(book):
    book.ok(SetQuery(FULL, create=True))
    created = book.state.applied_index
    book.ok(set_query(ID_1, "other", create=False))
    (query,) = book.state.store.queries
    assert (query.name, query.session, query.create_index, query.modify_index) == ("other", "", created, created + 1)
    assert book.state.topics.of(QUERIES_TOPIC) == created + 1
    assert (book.state.store.queries.named("WEB"), book.state.store.queries.bound_to(ID_2)) == (None, [])
    book.ok(RemoveQuery(ID_1))
    assert not len(book.state.store.queries)
    for command in (RemoveQuery(ID_1), set_query(ID_1, "other", create=False)):
        refused = book.refusal(command)
        assert isinstance(refused, NotFound)
        assert str(refused) == f"Cannot modify non-existent prepared query: '{ID_1}'"


def test_names_are_unique_without_case(book):
    book.ok(set_query(ID_1, "q1"))
    for command in (set_query(ID_3, "Q1"), set_query(ID_3, "Q1", template=True)):
        refused = book.refusal(command)
        assert isinstance(refused, Conflict)
        assert str(refused) == "name 'Q1' aliases an existing query name"
    book.ok(set_query(ID_1, "Q1", create=False))
    book.ok(set_query(ID_2, "", template=True))
    assert str(book.refusal(set_query(ID_3, "", template=True))) == "a query template with an empty name already exists"
    book.ok(set_query(ID_3, "", session=ID_2))


def test_a_query_ends_with_its_session(book):
    book.ok(set_query(ID_1, "", session=ID_2.upper()))
    book.ok(set_query(ID_3, "kept"))
    assert str(book.refusal(set_query(ID_2, "x", session=ID_1))) == f'invalid session "{ID_1}"'
    book.ok(DestroySession(ID_2))
    assert [query.name for query in book.state.store.queries] == ["kept"]
    book.ok(session(ID_2))
    book.ok(set_query(ID_1, "", session=ID_2))
    book.ok(Deregistration("a"))
    assert [query.name for query in book.state.store.queries] == ["kept"]


def test_the_longest_template_answers_a_name_unless_a_query_has_it(book):
    for number, (name, template) in enumerate([("geo-", True), ("Geo-web-", True), ("geo-web-v1", False), ("geo-web-v1x", False)]):
        book.ok(set_query(f"{number}" * 8 + ID_1[8:], name, template=template))
    store = book.state.store

    def selected(name):
        found = store.queries.select(name)
        return None if found is None else found.name

    assert [selected(name) for name in ("geo-web-V1", "geo-web-v2", "geo-", "geo-we", "GEO-x", "other", "geo-web-v1xy")] == [
        "geo-web-v1", "Geo-web-", "geo-", "geo-", "geo-", None, "Geo-web-",
    ]  # fmt: skip
    book.ok(set_query(ID_3, "", template=True))
    assert selected("other") == ""


def test_a_snapshot_and_a_backup_keep_queries(book):
    book.ok(SetQuery(FULL, create=True))
    restored = Book()
    restore(restored, file_of(book.state))
    for state in (load(save(book.state)), restored.state):
        assert [replace(query, create_index=0, modify_index=0) for query in state.store.queries] == [FULL]
        assert state.store.queries.bound_to(ID_2) == [ID_1]


SERVICE = ServiceQuery("web")


@pytest.mark.parametrize(
    ("query", "text"),
    [
        (PreparedQuery("x", "q", service=SERVICE), "failed prepared query lookup: index error: UUID must be 36 characters"),
        (PreparedQuery(ID_1, service=SERVICE), "Invalid prepared query: Must be bound to a session"),
        (PreparedQuery(ID_1, "q"), "Invalid prepared query: Must provide a Service name to query"),
        (PreparedQuery(ID_1, "q", "x", service=SERVICE), "invalid session: index error: UUID must be 36 characters"),
        (
            PreparedQuery(ID_1, "q", service=ServiceQuery("web", QueryFailover(-1))),
            "Invalid prepared query: Bad NearestN '-1', must be >= 0",
        ),
        (
            PreparedQuery(ID_1, "q", service=ServiceQuery("web", node_meta={"": "x"})),
            "Invalid prepared query: Couldn't load metadata pair ('', 'x'): Key cannot be blank",
        ),
        (
            PreparedQuery(ID_1, "q", service=SERVICE, dns_ttl="abc"),
            "Invalid prepared query: Bad DNS TTL 'abc': time: invalid duration \"abc\"",
        ),
        (
            PreparedQuery(ID_1, "q", service=SERVICE, dns_ttl="10"),
            "Invalid prepared query: Bad DNS TTL '10': time: missing unit in duration \"10\"",
        ),
        (PreparedQuery(ID_1, "q", service=SERVICE, dns_ttl="-5s"), "Invalid prepared query: DNS TTL '-5000000000', must be >=0"),
        (PreparedQuery(ID_1, "q", service=ServiceQuery("web", tags=("x" * 1025,))), "Service.Tags is too long (limit: 1024 characters)"),
    ],
)
def test_what_no_catalog_accepts_is_refused_before_the_log(query, text):
    with pytest.raises(BadRequest) as refused:
        check_command(SetQuery(query, create=True))
    assert str(refused.value) == text


def test_odd_but_harmless_queries_are_accepted():
    for query in (
        PreparedQuery(ID_1, "a b/c.d", service=SERVICE, dns_ttl="0"),
        PreparedQuery(ID_1, ID_2, service=ServiceQuery("${x", service_meta={"": ""})),
        PreparedQuery(ID_1, "q", template=QueryTemplate("", "("), service=SERVICE),
        PreparedQuery(ID_1, "q", service=ServiceQuery("web", QueryFailover(9, ("nowhere",)))),
    ):
        check_command(SetQuery(query))
