"""How rules decide together: each case by itself, and random policies against a simple reference."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.common.access import Caller, Level, Permissions, Policy, Resource, Rule, read_rules
from rostra.common.access.permissions import MAX_RULES
from rostra.errors import BadRequest
from tests.support.tiers import examples

DENY, READ, LIST, WRITE = Level


def permissions(*texts: str, default: Level = DENY) -> Permissions:
    policies = [Policy(f"p{number}", read_rules(text).rules) for number, text in enumerate(texts)]
    return Permissions(policies, datacenter="dc1", default=default)


def allowed(granted: Permissions, check: str) -> bool:
    """Answers ``key:write a``."""
    right, _, name = check.partition(" ")
    resource, _, level = right.partition(":")
    return granted.allows(Resource(resource), Level[level.upper()], name)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("texts", "yes", "no"),
    [
        (['key_prefix "a" {policy="deny"}', 'key "ab" {policy="write"}'], ["key:write ab"], ["key:read a", "key:read abc"]),
        (['key_prefix "a" {policy="write"}', 'key_prefix "ab" {policy="deny"}'], ["key:write a"], ["key:read abx"]),
        (['key "a" {policy="write"}', 'key "a" {policy="deny"}'], [], ["key:read a"]),
        (['key "a" {policy="read"}', 'key "a" {policy="write"}'], ["key:write a"], ["key:read ab"]),
        (['key_prefix "ab" {policy="deny"}', 'key_prefix "a" {policy="write"}', 'key "abc" {policy="read"}'],
         ["key:read abc"], ["key:write abc", "key:read abcd"]),
        (['service "web" {policy="write"}', 'service "web" {policy="deny"}'], [], ["service:write web"]),
        (['operator = "read"', 'operator = "write"'], ["operator:write"], []),
        (['operator = "read"', 'operator = "write"', 'operator = "deny"'], [], ["operator:read"]),
        (['key_prefix "fo" {policy="read"}'], ["key:read fo", "key:read foo"], ["key:read f", "key:write foo", "key:list foo"]),
        (['key "a" {policy="list"}', 'key "a" {policy="read"}'], ["key:list a"], ["key:write a"]),
        (['key "a" {policy="write"}'], ["key:list a", "key:read a"], []),
        (['key "a" {policy="write"}', 'key "a" {policy="list"}'], ["key:write a"], []),
        (['key "" {policy="read"}'], ["key:read "], ["key:read a"]),
        (['key_prefix "\U0010ffff" {policy="read"}', 'key_prefix "a\U0010ffff" {policy="read"}'], ["key:read \U0010ffffx"], ["key:read b"]),
        (['operator = "write"'], ["mesh:write", "peering:write"], ["acl:read", "keyring:read"]),
        (['operator = "write"', 'mesh = "read"'], ["mesh:read", "peering:write"], ["mesh:write"]),
    ],
)  # fmt: skip
def test_policies_decide_together(texts: list[str], yes: list[str], no: list[str]) -> None:
    for order in (texts, texts[::-1]):
        granted = permissions(*order)
        assert {check: allowed(granted, check) for check in yes + no} == dict.fromkeys(yes, True) | dict.fromkeys(no, False)


def test_where_no_rule_matches_the_default_policy_decides_but_never_grants_acl() -> None:
    granted = permissions('key "r" {policy="read"}', default=WRITE)
    assert [allowed(granted, check) for check in ("key:write r", "key:list r", "key:write q")] == [False, False, True]
    assert {resource for resource in Resource if not granted.allows(resource, WRITE, "x")} == {Resource.ACL}
    assert not granted.allows(Resource.ACL, READ)
    assert permissions('acl = "read"', default=WRITE).allows(Resource.ACL, READ)


def test_a_policy_for_other_datacenters_counts_as_absent() -> None:
    rules = read_rules('key "a" {policy="read"}').rules
    for datacenters, expected in (((), True), (("dc2",), False), (("dc2", "dc1"), True)):
        granted = Permissions([Policy("p", rules, datacenters)], datacenter="dc1", default=DENY)
        assert granted.allows(Resource.KEY, READ, "a") is expected


@pytest.mark.parametrize(
    ("rules", "service", "intentions"),
    [
        ('{policy="deny"}', DENY, DENY),
        ('{policy="read"}', READ, READ),
        ('{policy="write"}', WRITE, READ),
        ('{policy="deny" intentions="write"}', DENY, WRITE),
        ('{policy="read" intentions="deny"}', READ, DENY),
        ('{policy="write" intentions="write"}', WRITE, WRITE),
        ('{policy="deny"} service "w" {policy="write" intentions="write"}', DENY, WRITE),
        ('{policy="write"} service "w" {policy="read" intentions="deny"}', WRITE, DENY),
    ],
)
def test_intentions_follow_the_service_unless_a_rule_sets_them(rules: str, service: Level, intentions: Level) -> None:
    granted = permissions(f'service "w" {rules}')
    assert (granted[Resource.SERVICE].decide("w").level, granted[Resource.INTENTION].decide("w").level) == (service, intentions)


@pytest.mark.parametrize(
    ("text", "default", "level"),
    [
        ("", DENY, DENY),
        ("", WRITE, WRITE),
        ('service_prefix "" {policy="read" intentions="write"}', DENY, WRITE),
        ('service_prefix "" {policy="read" intentions="write"} service "w" {policy="deny"}', DENY, READ),
        ('service "w" {policy="read" intentions="write"}', DENY, READ),
        ('service "*" {policy="read" intentions="write"}', DENY, READ),
        ('service_prefix "" {policy="deny"}', WRITE, DENY),
        ('service "w" {policy="deny"}', WRITE, READ),
    ],
)
def test_an_intention_for_all_destinations_needs_write_on_all_or_read_on_any(text: str, default: Level, level: Level) -> None:
    assert permissions(text, default=default)[Resource.INTENTION].decide("*").level is level


@pytest.mark.parametrize(
    ("text", "yes", "no"),
    [
        ('key_prefix "a" {policy="write"}', ["a", "ab"], ["", "b"]),
        ('key_prefix "a" {policy="write"} key "ab" {policy="read"}', ["abc", "ac"], ["a", "ab"]),
        ('key_prefix "a" {policy="write"} key_prefix "ab" {policy="read"} key_prefix "abc" {policy="write"}', ["abc"], ["a", "ab"]),
        ('key_prefix "a" {policy="write"} key "a" {policy="deny"}', ["ab"], ["a"]),
        ('key "a" {policy="write"}', [], ["a"]),
        ('key_prefix "" {policy="write"}', ["", "a"], []),
    ],
)
def test_a_recursive_deletion_needs_write_on_all_names_with_the_prefix(text: str, yes: list[str], no: list[str]) -> None:
    keys = permissions(text)[Resource.KEY]
    assert [prefix for prefix in yes + no if keys.allows_all(prefix, WRITE)] == yes
    assert [prefix for prefix in yes + no if keys.lowest(prefix).level is WRITE] == yes


def test_a_decision_names_its_rule_and_policy() -> None:
    granted = permissions('key_prefix "a" {policy="write"}', '\nkey_prefix "ab" {policy="deny"}\noperator = "read"')
    keys = granted[Resource.KEY]
    assert str(keys.decide("ax")) == 'write, by key_prefix "a" { policy = "write" } on line 1 of p0'
    assert str(keys.lowest("a")) == 'deny, by key_prefix "ab" { policy = "deny" } on line 2 of p1'
    assert str(keys.decide("b")) == "deny, by the default policy"
    assert str(granted[Resource.OPERATOR].decide("")) == 'read, by operator = "read" on line 3 of p1'


def test_permissions_that_decide_alike_have_the_same_digest() -> None:
    one = permissions('key_prefix "a" {policy="read"}', 'node_prefix "" {policy="write"}')
    same = permissions('node_prefix "" {policy="write"} node "x" {policy="write"} key_prefix "a" {policy="read"} key "a" {policy="read"}')
    other = permissions('node_prefix "" {policy="read"} key_prefix "a" {policy="read"}')
    assert one.digest() == same.digest() != other.digest()
    assert one.visible_set(Resource.NODE, Resource.KEY) == other.visible_set(Resource.KEY, Resource.NODE)
    assert one.visible_set(Resource.NODE) != one.visible_set(Resource.KEY)
    assert permissions('key "\\ud800" {policy="read"}').digest() != permissions().digest()


@pytest.mark.ci
def test_the_rules_of_a_token_have_a_limit() -> None:
    rules = [Rule(Resource.KEY, str(number), False, READ) for number in range(MAX_RULES)]
    assert Permissions([Policy("p", rules)], datacenter="dc1", default=DENY).allows(Resource.KEY, READ, "7")
    with pytest.raises(BadRequest, match=f"contain {MAX_RULES + 1} rules in total, which exceeds the limit of {MAX_RULES}"):
        Permissions([Policy("p", rules), Policy("q", rules[:1])], datacenter="dc1", default=DENY)


NAMES = st.text(st.sampled_from("ab\0\U0010ffff"), max_size=4)
RULES = st.builds(
    Rule, st.just(Resource.SERVICE), NAMES, st.booleans(), st.sampled_from((DENY, READ, WRITE)), st.sampled_from((None, DENY, READ, WRITE))
)
POLICIES = st.lists(st.builds(Policy, st.just("p"), st.lists(RULES, max_size=8), st.sampled_from(((), ("dc1",), ("dc2",)))), max_size=3)


def reference(policies: list[Policy], default: Level, name: str, *, intentions: bool = False) -> Level:
    """The rules that the docstring of ``rostra.common.access.permissions`` states, as simply as possible."""
    rules = [rule for policy in policies if policy.datacenters != ("dc2",) for rule in policy.rules]
    matching = [rule for rule in rules if not rule.is_prefix and rule.name == name]
    if not matching:
        prefixes = [rule for rule in rules if rule.is_prefix and name.startswith(rule.name)]
        matching = [rule for rule in prefixes if len(rule.name) == max(len(other.name) for other in prefixes)]
    if not matching:
        return default
    explicit = [rule.intentions for rule in matching if rule.intentions is not None] if intentions else []
    levels = explicit or [rule.level for rule in matching]
    level = DENY if DENY in levels else max(levels)
    return READ if intentions and not explicit and level is WRITE else level


@settings(max_examples=examples(500))
@given(POLICIES, st.sampled_from((DENY, WRITE)), st.lists(NAMES, min_size=20, max_size=20))
def test_ten_thousand_random_checks_are_decided_as_the_reference_does(policies: list[Policy], default: Level, names: list[str]) -> None:
    granted = Permissions(policies, datacenter="dc1", default=default)
    for name in names:
        level = reference(policies, default, name)
        assert granted[Resource.SERVICE].decide(name).level is level
        assert granted.allows(Resource.SERVICE, READ, name) is (level >= READ)
        assert granted[Resource.INTENTION].decide(name).level is reference(policies, default, name, intentions=True)


@settings(max_examples=examples(200))
@given(POLICIES, POLICIES, st.sampled_from((DENY, WRITE)))
def test_digests_differ_if_and_only_if_a_decision_does(some: list[Policy], others: list[Policy], default: Level) -> None:
    """A decision can change only at the name of a rule, right after it, or after all names that begin with it."""
    one, two = (Permissions(policies, datacenter="dc1", default=default) for policies in (some, others))
    rules = [rule.name for policy in (*some, *others) for rule in policy.rules]
    names = {
        "",
        "x",
        *rules,
        *(f"{name}\0" for name in rules),
        *(f"{name}\U0010ffff" * 5 for name in rules),
        *(f"{name}c" for name in rules),
    }
    alike = all(
        one[resource].decide(name).level is two[resource].decide(name).level
        for resource in (Resource.SERVICE, Resource.INTENTION)
        for name in names
    )
    assert (one.digest() == two.digest()) is alike


def test_agent_and_service_tokens_share_a_record_set() -> None:
    def record_set(rules: str) -> str:
        text = f'node_prefix "" {{ policy = "read" }} service_prefix "" {{ policy = "read" }} {rules}'
        return Caller("", Permissions([Policy("p", read_rules(text).rules)], datacenter="", default=Level.DENY)).record_set()

    assert record_set("") == record_set('node "a" { policy = "write" }') == record_set('service "web" { policy = "write" }')
    assert record_set("") != record_set('node_prefix "a" { policy = "write" }')
