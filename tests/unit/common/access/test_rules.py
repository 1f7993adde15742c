"""The text of a policy: what is accepted, refused and ignored, as in Consul but for warnings."""

import contextlib
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.access import Level, Resource, Rule, read_rules
from rostra.common.access.rules import MAX_LENGTH, MAX_RULES, MAX_WARNINGS
from rostra.errors import BadRequest

READ_A = ['key "a" { policy = "read" }']


def shown(text: str) -> list[str]:
    return [str(rule) for rule in read_rules(text).rules]


@pytest.mark.parametrize("resource", ["agent", "event", "key", "node", "query", "service", "session"])
def test_a_named_resource_has_rules_for_names_and_for_prefixes(resource: str) -> None:
    text = f'{resource} "a" {{ policy = "read" }}\n{resource}_prefix "" {{ policy = "deny" }}'
    assert read_rules(text).rules == (
        Rule(Resource(resource), "a", False, Level.READ, line=1),
        Rule(Resource(resource), "", True, Level.DENY, line=2),
    )


@pytest.mark.parametrize("resource", ["acl", "keyring", "operator", "mesh", "peering"])
def test_a_whole_resource_has_a_level(resource: str) -> None:
    assert read_rules(f'\n{resource} = "write"').rules == (Rule(Resource(resource), "", True, Level.WRITE, line=2),)


@pytest.mark.parametrize(
    "text",
    [
        'key "a" { policy = "read" }',
        '# x\n/* y */ "key" "a" { "policy" = "read", } // z',
        'key = { "a" = { policy = "read" } }',
        'KEY "a" { Policy = "Read" }',
        'key "a" { policy = "write" policy = "read" }',
        '{"key": {"a": {"policy": "read"}}}',
        '{"key": [{"a": {"policy": "read"}}]}',
        '{"key": [{"a": [{"policy": "read"}]}]}',
        '{"key": {"a": {"policy": "read"}}',
        '{"key": {"a": {"policy": "read"',
        '{"key": {"a": {"policy": "read",},},}',
    ],
)
def test_all_forms_of_a_rule_are_read(text: str) -> None:
    assert read_rules(text).warnings == ()
    assert shown(text) == READ_A


def test_json_with_brackets_and_commas_in_its_names_is_left_alone() -> None:
    document = {"key": {'a,]"\\': {"policy": "read"}, "{,}": {"policy": "read"}, "é😀": {"policy": "read"}}}
    for text in (json.dumps(document), json.dumps(document, ensure_ascii=False)):
        assert [rule.name for rule in read_rules(text).rules] == list(document["key"])


@pytest.mark.parametrize(
    "text", ["", " \n", "# only a comment", "{}", "{", 'acl = ""', '{"acl": null}', "key {}", '{"key": []}', 'acl = "write" acl = ""']
)
def test_a_policy_may_grant_nothing(text: str) -> None:
    assert read_rules(text).rules == ()


def test_the_last_level_of_a_whole_resource_counts_and_all_rules_for_a_name_do() -> None:
    assert shown('operator = "deny" operator = "WRITE"') == ['operator = "write"']
    assert len(shown('key "a" { policy = "deny" } key "a" { policy = "write" }')) == 2


def test_intentions_are_part_of_a_service_rule() -> None:
    assert shown('service_prefix "a" { policy = "deny", intentions = "WRITE" }') == [
        'service_prefix "a" { policy = "deny", intentions = "write" }'
    ]
    assert read_rules('service "a" { policy = "read" intentions = "" }').rules[0].intentions is None


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        ('namespace "x" { policy = "read" }', 'At 1:1: "namespace" is not a known resource: it grants nothing'),
        ('key "a" { policy = "read" intentions = "x" }', 'At 1:27: "intentions" is not a field of a key rule: it has no effect'),
        ('key { policy = "read" }', "At 1:7: a key rule without a name grants nothing"),
    ],
)  # fmt: skip
def test_what_has_no_effect_gives_a_warning(text: str, warning: str) -> None:
    assert read_rules(text).warnings[0].startswith(warning)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('key "a" { policy = "foo" }', 'Invalid key policy: "foo", expected one of deny, read, list, write (at 1:11)'),
        ('\nkey_prefix "a" { }', 'Invalid key_prefix policy: "a" has no policy (at 2:12)'),
        (
            '\n  servce_prefix "" { policy = "read" }',
            'Failed to parse ACL rules: At 2:3: "servce_prefix" is not a known resource (did you mean service_prefix?)',
        ),
        (
            'service "a" { policy = "read" intention = "read" }',
            'Failed to parse ACL rules: At 1:31: "intention" is not a field of a service rule (did you mean intentions?)',
        ),
        ('key "a" "b" { policy = "read" }', 'Invalid key policy: "a" has no policy (at 1:5)'),
        ('{"key": {"a": "read"}}', 'Invalid key policy: "a" has no block (at 1:10)'),
        ('node "a" { policy = "list" }', 'Invalid node policy: "list", expected one of deny, read, write (at 1:12)'),
        ('service "a" { intentions = "read" }', 'Invalid service policy: "a" has no policy (at 1:9)'),
        ('service "a" { policy = "read" intentions = "list" }', 'Invalid service intentions policy: "list", expected one of'),
        ('acl = "foo"', 'Invalid acl policy: "foo", expected one of deny, read, write (at 1:1)'),
        ('operator { policy = "read" }', 'Failed to parse ACL rules: At 1:1: expected a string such as "read" for operator policy'),
        ('key = "read"', "Failed to parse ACL rules: At 1:1: key requires a name and a block"),
        ('key "a" { policy = "read"', "Failed to parse ACL rules: At 1:26: expected a key or }, found end of file"),
        ('{"key": {"a": {"policy": "read"}}} x', "Failed to parse ACL rules: At 1:36: "),
        ('key "\\ud800" { }', 'Invalid key policy: "\\ud800" has no policy'),
        ('"\\ud800" = ;', "Failed to parse ACL rules: At 1:12: "),
    ],
)
def test_an_invalid_policy_is_refused_with_its_location_and_the_beginning_of_consuls_text(text: str, message: str) -> None:
    with pytest.raises(BadRequest) as caught:
        read_rules(text)
    assert str(caught.value).startswith(message)
    assert str(caught.value).encode()
    assert caught.value.field == "Rules"


@pytest.mark.ci
def test_length_rules_and_warnings_have_limits() -> None:
    with pytest.raises(BadRequest, match=f"longer than {MAX_LENGTH} characters"):
        read_rules(" " * (MAX_LENGTH + 1))
    rule = 'key""{policy="read"}'
    assert len(read_rules(rule * MAX_RULES).rules) == MAX_RULES
    with pytest.raises(BadRequest, match=f"more than {MAX_RULES} rules"):
        read_rules(rule * (MAX_RULES + 1))
    assert len(read_rules("x=1 " * 1000).warnings) == MAX_WARNINGS


@pytest.mark.parametrize(
    "part", ["x=1 ", '{"', "{", "[", '"\\"', ",", ", ", "/*", "/**/", "<<A\n", "key{", 'a"" ', "\\", "0", '{"key":{"":[{', "key=[],"]
)
@pytest.mark.ci
@pytest.mark.timeout(120)
def test_no_text_takes_quadratic_time(part: str) -> None:
    """The longest texts take less than a second of the CPU; a quadratic step takes minutes, and meets the timeout."""
    for start in ("", "{", '{"key": "', "x = "):
        text = (start + part * MAX_LENGTH)[:MAX_LENGTH]
        with contextlib.suppress(BadRequest):
            read_rules(text)


PARTS = ["{", "}", "[", "]", '"', ",", "=", ":", " ", "\n", "\\", "key", "acl", "policy", '"read"', '"a"', "\ud800"]


@given(st.lists(st.sampled_from(PARTS), max_size=30).map("".join))
def test_no_text_breaks_the_reader(text: str) -> None:
    for tried in (text, "{" + text, f'key "a" {{ {text}'):
        with contextlib.suppress(BadRequest):
            read_rules(tried)


def test_a_rule_with_a_long_name_is_shown_shortened():
    assert str(Rule(Resource.KEY, "x" * 1000, False, Level.READ)).endswith('x..." { policy = "read" }')


def test_json_rules_have_no_comments_and_no_file_to_rename() -> None:
    """A server of an earlier version could not read them."""
    with pytest.raises(BadRequest, match=r"JSON has no comments$"):
        read_rules('{/* all */ "operator": "read"}')
    with pytest.raises(BadRequest):
        read_rules('// all\n{"operator": "read"}')
