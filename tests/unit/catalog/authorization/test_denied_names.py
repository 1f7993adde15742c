"""No write takes effect under a name that a rule denies."""

import pytest

from rostra.catalog.agentless.node_view import NodeView
from rostra.catalog.authorization.command_permissions import check_command
from rostra.common.access.authorization_checks import parse_authorization_check
from rostra.common.access.caller import ReportingCaller
from rostra.common.agent_api.guard import Guard
from rostra.common.model.catalog import Check, Deregistration, HealthStatus, Node
from rostra.common.model.changes import CommandGroup
from rostra.common.model.keys import CatalogVerb, CheckOperation, NodeOperation, ServiceOperation, Transaction
from rostra.common.model.queries import RemoveQuery
from rostra.errors import PermissionDenied

from ..helpers import ID_1, Book, check, registration, service, session, set_query
from ..serving.callers import EVERYTHING, caller


def rule(subject, policy="deny"):
    return f' {subject} {{ policy = "{policy}" }} '


def is_allowed(command, rules, book=None):
    try:
        return check_command(command, caller(rules), (book or Book()).state.store)
    except PermissionDenied:
        return False


def writes_of(name):
    yield "service", registration("a", service=service(name))
    yield "service", registration("a", service=service("p", kind="connect-proxy", proxy=f'{{"DestinationServiceName":"{name}"}}'))
    yield "service", Transaction((ServiceOperation(CatalogVerb.SET, "a", service(name)),))
    yield "node", registration(name)
    yield "node", Transaction((NodeOperation(CatalogVerb.CAS, Node(name, "10.0.0.1")),))
    yield "session", session(node=name)
    yield "query", set_query(ID_1, name)
    yield "query", set_query(ID_1, name, template=True)


@pytest.mark.parametrize("policy", ["deny", "read"])
@pytest.mark.parametrize(("subject", "name"), [(' "db"', "DB"), (' "Db"', "db"), ('_prefix "geo-"', "GEO-db"), ('_prefix "ΔΣ"', "δσδ")])
def test_another_spelling_does_not_evade_a_rule(subject, name, policy):
    for (resource, refused), (_, other) in zip(writes_of(name), writes_of("Web"), strict=True):
        rules = EVERYTHING + rule(resource + subject, policy)
        assert not is_allowed(refused, rules), refused
        assert is_allowed(other, rules), other


@pytest.mark.parametrize("wider", ['service_prefix ""', 'service_prefix "w"', 'service_prefix "W"'])
def test_a_narrower_rule_still_wins_and_grants_only_its_spelling(wider):
    rules = rule('node "a"', "write") + rule(wider) + rule('service "Web"', "write")
    assert is_allowed(registration("a", service=service("Web")), rules)
    assert not is_allowed(registration("a", service=service("web")), rules)


def test_the_agent_api_and_explanations_follow_the_same_rule():
    denied = caller(EVERYTHING + rule('service "db"') + rule('key "db"'))
    with pytest.raises(PermissionDenied):
        Guard(denied).register_service(NodeView(Book().state.store, Node("a", "")), service("DB"), ())
    decision = parse_authorization_check("service", "write", "DB").evaluate(denied.permissions)
    assert (decision.allowed, decision.rule) == (False, rule('service "db"').strip())
    assert parse_authorization_check("key", "write", "DB").evaluate(denied.permissions).allowed


def test_report_mode_only_reports_another_spelling():
    lines = []
    reporting = ReportingCaller("1234", caller(EVERYTHING + rule('node "db"')).permissions, lines.append)
    assert check_command(registration("DB"), reporting, Book().state.store)
    assert lines


@pytest.mark.parametrize("subject", ['query "geo-db"', 'query_prefix "Geo-"'])
def test_a_template_must_not_cover_a_denied_name(subject):
    rules = EVERYTHING + rule(subject)
    assert not is_allowed(set_query(ID_1, "GE", template=True), rules)
    assert is_allowed(set_query(ID_1, "GE"), rules)


def test_a_rule_for_one_name_does_not_let_a_template_cover_a_denied_prefix():
    rules = EVERYTHING + rule('query_prefix "geo"') + rule('query "geo"', "write")
    assert not is_allowed(set_query(ID_1, "ge", template=True), rules)


def test_a_rule_for_its_name_is_enough_for_a_template():
    assert is_allowed(set_query(ID_1, "geo-", template=True), rule('query_prefix "g"') + rule('query "geo-"', "write"))


def test_records_from_before_the_rule_can_be_removed():
    book = Book()
    book.ok(registration("a", service=service("DB")))
    book.ok(set_query(ID_1, "d", template=True))
    rules = EVERYTHING + rule('service "db"') + rule('query "db"')
    assert is_allowed(Deregistration("a", "DB"), rules, book)
    assert is_allowed(RemoveQuery(ID_1), rules, book)


@pytest.mark.parametrize("status", [HealthStatus.PASSING, HealthStatus.WARNING, HealthStatus.CRITICAL])
@pytest.mark.parametrize("subject", ['service "pay"', 'service_prefix "P"'])
def test_the_token_of_a_node_cannot_remove_the_failure_of_a_denied_service(status, subject):
    book, of_node = Book(), rule('node "a"', "write")
    book.ok(registration("a", service=service("pay"), checks=(check("up", status, service_id="pay"), check("disk", status))))
    single = Deregistration("a", check_id="UP")
    deletions = [Transaction((CheckOperation(verb, Check("a", "up", "")),)) for verb in (CatalogVerb.DELETE, CatalogVerb.DELETE_CAS)]
    for removal in (single, CommandGroup((single,)), *deletions):
        assert is_allowed(removal, of_node + rule(subject), book) == (status is HealthStatus.PASSING)
        assert is_allowed(removal, of_node, book)
        assert is_allowed(removal, of_node + rule(subject, "read"), book)
    for removal in (Deregistration("a"), Deregistration("a", "pay"), Deregistration("a", check_id="disk")):
        assert is_allowed(removal, of_node + rule(subject), book)
