"""The permissions that clients need for each command. tests/interop compares some of them with Consul."""

import pytest
from msgspec.structs import replace

from rostra.catalog.authorization.command_permissions import check_command, find_refusals
from rostra.common.access import Caller, Level, Permissions, Policy, read_rules
from rostra.common.access.caller import unrestricted
from rostra.common.model.access import AccessKind, BeginAccess, ExpireTokens, RemoveAccess, SetAccess
from rostra.common.model.access import Policy as StoredPolicy
from rostra.common.model.autopilot import AutopilotChange, AutopilotConfiguration
from rostra.common.model.catalog import (
    Check,
    CheckDefinition,
    CoordinateUpdate,
    Deregistration,
    HealthStatus,
    Node,
    Registration,
    RestorePart,
    Service,
)
from rostra.common.model.changes import CommandGroup, RaiseIndexes
from rostra.common.model.coordinates import Coordinate
from rostra.common.model.keys import (
    CatalogVerb,
    CheckOperation,
    NodeOperation,
    ServiceOperation,
    Transaction,
)
from rostra.common.model.queries import RemoveQuery
from rostra.common.model.sessions import CreateSession, DestroySession, Session
from rostra.errors import PermissionDenied

from ..helpers import ID_1, ID_2, ID_3, Book, op, session, set_query
from ..serving.callers import EVERYTHING, caller


def node_write(*names):
    return " ".join(f'node "{name}" {{ policy = "write" }}' for name in names)


def service_write(*names):
    return " ".join(f'service "{name}" {{ policy = "write" }}' for name in names)


@pytest.fixture
def store():
    """Node n1 with the services web (w1) and db (d1). Each has a check, and so has the node. A session and the query Web."""
    book = Book()
    book.ok(Registration(Node("n1", "10.0.0.1", id=ID_1), checks=(Check("n1", "ping", "ping"),)))
    for name in ("web", "db"):
        check = Check("n1", f"{name}-check", "alive", service_id=f"{name[0]}1")
        book.ok(Registration(Node("n1", "10.0.0.1", id=ID_1), service=Service(f"{name[0]}1", name), checks=(check,)))
    book.ok(session(ID_2, "n1"))
    book.ok(set_query(ID_1, "Web"))
    return book.state.store


SAME = Node("n1", "10.0.0.1", id=ID_1)
CHANGED = Node("n1", "10.0.0.2", id=ID_1)
SET, GET, DELETE = CatalogVerb.SET, CatalogVerb.GET, CatalogVerb.DELETE


@pytest.mark.parametrize(
    ("command", "needs"),
    [
        # nodes
        (Registration(Node("new", "10.0.0.9")), node_write("new")),
        (Registration(CHANGED), node_write("n1")),
        (Registration(SAME), node_write("n1")),
        (Registration(SAME, skip_node_update=True), node_write("n1")),
        (Registration(Node("N1", "10.0.0.1", id=ID_1)), node_write("n1", "N1")),
        (Registration(Node("renamed", "10.0.0.1", id=ID_1)), node_write("n1", "renamed")),
        (Deregistration("n1"), node_write("n1")),
        (Deregistration("N1"), node_write("n1")),
        (Deregistration("unknown"), node_write("unknown")),
        (CoordinateUpdate("n1", Coordinate()), node_write("n1")),
        # services
        (Registration(SAME, service=Service("w2", "web")), service_write("web")),
        (Registration(CHANGED, skip_node_update=True, service=Service("w2", "web")), service_write("web")),
        (Registration(CHANGED, service=Service("w2", "web")), node_write("n1") + " " + service_write("web")),
        (Registration(SAME, service=Service("D1", "web")), service_write("web", "db")),
        (Registration(SAME, service=Service("", "d1")), service_write("d1", "db")),
        (Deregistration("n1", service_id="w1"), service_write("web")),
        (Deregistration("n1", service_id="w1"), node_write("n1")),
        (Deregistration("n1", service_id="unknown"), node_write("n1")),
        # checks
        (Registration(SAME, checks=(Check("n1", "new", "new"),)), node_write("n1")),
        (Registration(SAME, checks=(Check("n1", "new", "new", service_id="w1"),)), service_write("web")),
        (Registration(SAME, service=Service("w2", "web"), checks=(Check("n1", "new", "new", service_id="w2"),)), service_write("web")),
        (Registration(SAME, checks=(Check("n1", "db-check", "x", service_id="w1"),)), service_write("web", "db")),
        (Registration(SAME, checks=(Check("n1", "", "ping", service_id="w1"),)), service_write("web") + " " + node_write("n1")),
        (Registration(SAME, checks=(Check("n1", "new", "new", service_id="unknown"),)), node_write("n1")),
        (Deregistration("n1", check_id="web-check"), service_write("web")),
        (Deregistration("n1", check_id="web-check"), node_write("n1")),
        (Deregistration("n1", check_id="ping"), node_write("n1")),
        # groups
        (CommandGroup((Deregistration("n1", service_id="w1"), Deregistration("n1", service_id="d1"))), service_write("web", "db")),
        (
            CommandGroup(
                (
                    Registration(SAME, service=Service("x", "web")),
                    Registration(SAME, checks=(Check("n1", "c", "c", service_id="x"),)),
                )
            ),
            service_write("web"),
        ),
        # keys
        (op("set", b"a/b"), 'key "a/b" { policy = "write" }'),
        (op("lock", b"a/b", session=ID_1), 'key "a/b" { policy = "write" }'),
        (op("delete", "größe".encode()), 'key "größe" { policy = "write" }'),
        (op("set", "größe/€".encode()), 'key_prefix "größe/" { policy = "write" }'),
        (op("set", b"\xff\xfe"), 'key_prefix "" { policy = "write" }'),
        (op("delete-tree", b"a/"), 'key_prefix "a/" { policy = "write" }'),
        # sessions
        (CreateSession(Session(ID_1, "n1")), 'session "n1" { policy = "write" }'),
        (CreateSession(Session(ID_1, "N1")), 'session "n1" { policy = "write" }'),
        (DestroySession(ID_2), 'session "n1" { policy = "write" }'),
        (DestroySession(ID_1), ""),
        # prepared queries
        (set_query(ID_3, "db"), 'query "db" { policy = "write" }'),
        (set_query(ID_3, "", session=ID_2), ""),
        (set_query(ID_3, "", template=True), 'query_prefix "" { policy = "write" }'),
        (set_query(ID_1, "renamed"), 'query "Web" { policy = "write" } query "renamed" { policy = "write" }'),
        (RemoveQuery(ID_1), 'query "Web" { policy = "write" }'),
        (RemoveQuery(ID_3), ""),
        # transactions
        (Transaction((op("set", b"a"), op("get", b"b"))), 'key "a" { policy = "write" }'),
        (Transaction((op("check-not-exists", b"a"),)), 'key "a" { policy = "write" }'),
        (Transaction((op("check-index", b"a", index=1),)), 'key "a" { policy = "read" }'),
        (Transaction((NodeOperation(SET, SAME),)), node_write("n1")),
        (Transaction((NodeOperation(DELETE, Node("", "", id=ID_1)),)), node_write("n1")),
        (Transaction((ServiceOperation(SET, "n1", Service("d1", "web")),)), service_write("web", "db")),
        (Transaction((ServiceOperation(DELETE, "n1", Service("d1", "web")),)), service_write("db")),
        (Transaction((CheckOperation(SET, Check("n1", "web-check", "x", service_id="w1")),)), service_write("web")),
        (Transaction((CheckOperation(DELETE, Check("n1", "ping", "")),)), node_write("n1")),
        (
            Transaction(
                (NodeOperation(GET, SAME), ServiceOperation(GET, "n1", Service("w1", "")), CheckOperation(GET, Check("n1", "ping", "")))
            ),
            "",
        ),
        (AutopilotChange(AutopilotConfiguration()), 'operator = "write"'),
    ],
)
def test_a_command_needs_these_permissions_and_no_less(store, command, needs):
    check_command(command, caller(needs), store)
    check_command(command, caller(EVERYTHING), store)
    rules = read_rules(needs).rules
    for left_out in rules:
        fewer = Permissions([Policy("p", [rule for rule in rules if rule is not left_out])], datacenter="dc1", default=Level.DENY)
        with pytest.raises(PermissionDenied, match=r"^Permission denied: .* lacks permission"):
            check_command(command, Caller("1234", fewer), store)


FAILED = Check("n1", "web-check", "alive", HealthStatus.CRITICAL, output="refused", service_id="w1")
WAYS = [
    lambda check: Registration(SAME, skip_node_update=True, checks=(check,)),
    lambda check: CommandGroup((Registration(SAME, checks=(check,)),)),
    lambda check: Transaction((CheckOperation(SET, check),)),
    lambda check: Transaction((CheckOperation(CatalogVerb.CAS, check),)),
]


@pytest.mark.parametrize("way", WAYS)
def test_the_permission_on_a_node_covers_status_and_output_of_its_checks(store, way):
    for check in (FAILED, replace(FAILED, status=HealthStatus.PASSING)):
        for rules in (node_write("n1"), service_write("web")):
            assert check_command(way(check), caller(rules), store)
        for rules in (node_write("n2"), service_write("db"), 'node "n1" { policy = "read" }'):
            with pytest.raises(PermissionDenied):
                check_command(way(check), caller(rules), store)


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("rule", ['service "web"', 'service_prefix "w"'])
def test_a_rule_that_denies_the_service_refuses_only_good_news(way, rule):
    book = Book()
    book.ok(Registration(SAME, service=Service(id="w1", name="web"), checks=(replace(FAILED, status=HealthStatus.WARNING),)))
    denied, passing = caller(f'{node_write("n1")} {rule} {{ policy = "deny" }}'), way(replace(FAILED, status=HealthStatus.PASSING))
    assert check_command(way(FAILED), denied, book.state.store)
    assert check_command(passing, caller(node_write("n1")), book.state.store)
    with pytest.raises(PermissionDenied, match="service:write"):
        check_command(passing, denied, book.state.store)


OTHER_VALUES = {
    "check_id": "_service_maintenance:w1",
    "name": "other",
    "notes": "other",
    "service_id": "d1",
    "type": "http",
    "definition": CheckDefinition(tcp="10.0.0.1:22"),
}


@pytest.mark.ci
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("field", OTHER_VALUES)
def test_the_permission_on_a_node_covers_nothing_else_of_a_check_of_a_service(store, way, field):
    set_by_catalog = {"node", "service_name", "service_tags", "create_index", "modify_index", "status_since_ns"}
    assert {*OTHER_VALUES, *set_by_catalog, "status", "output"} == set(Check.__struct_fields__), "a new field needs a decision"
    with pytest.raises(PermissionDenied, match="service:write"):
        check_command(way(replace(FAILED, **{field: OTHER_VALUES[field]})), caller(node_write("n1")), store)


def test_a_prefix_of_keys_is_only_deleted_if_no_narrower_rule_forbids_it(store):
    rules = 'key_prefix "a/" { policy = "write" } key "a/größe" { policy = "read" }'
    check_command(op("delete-tree", b"a/b"), caller(rules), store)
    for prefix in (b"a/", b"a/gr", "a/größe".encode(), "a/grö".encode()[:-1]):  # the last one ends within a character
        with pytest.raises(PermissionDenied, match="all names with that prefix"):
            check_command(op("delete-tree", prefix), caller(rules), store)


def test_each_operation_without_its_permission_is_named(store):
    transaction = Transaction((op("set", b"a"), op("set", b"b"), op("get", b"c"), NodeOperation(SET, CHANGED)))
    refused = find_refusals(transaction, caller('key "b" { policy = "write" }'), store)
    assert [error.operation for error in refused] == [0, 3]
    assert all(error.message.startswith("Permission denied") for error in refused)
    assert find_refusals(transaction, unrestricted(), store) == ()


@pytest.mark.parametrize(
    "command",
    [
        RestorePart(b"r", 0, b"", last=True),
        RaiseIndexes(2**40),
        SetAccess(StoredPolicy(ID_1, "p"), create=True),
        RemoveAccess(AccessKind.POLICY, ID_1),
        BeginAccess(),
        ExpireTokens(),
    ],
    ids=lambda command: type(command).__name__,
)
def test_nobody_may_propose_what_only_servers_propose(store, command):
    for each in (unrestricted(), caller(EVERYTHING), caller("")):
        with pytest.raises(PermissionDenied, match="only a server"):
            check_command(command, each, store)


def test_a_proxy_needs_the_permission_on_its_destination(store):
    proxy = Service("p", "p", kind="connect-proxy", proxy='{"DestinationServiceName":"db"}')
    command = Registration(Node("n1", ""), skip_node_update=True, service=proxy)
    assert check_command(command, caller(service_write("p", "db")), store)
    with pytest.raises(PermissionDenied, match="db"):
        check_command(command, caller(service_write("p")), store)


def test_a_template_must_not_cover_a_denied_prefix_whose_own_name_is_allowed():
    rules = EVERYTHING + ' query_prefix "geo-" { policy = "deny" } query "geo-" { policy = "write" }'
    with pytest.raises(PermissionDenied):
        check_command(set_query(ID_1, "ge", template=True), caller(rules), Book().state.store)
