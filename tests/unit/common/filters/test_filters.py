"""Filter expressions: what they select, and where they are wrong. A real Consul is asked the same in tests/interop/gateway."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rostra.common.filters.expressions import compile_filter
from rostra.common.filters.selectors import CHECK, SERVICE, Schema, schemas_of
from rostra.common.model.catalog import Check, HealthStatus, Node, Service, ServiceAddress, ServiceInstance
from rostra.errors import BadRequest

SCHEMAS = schemas_of("dc1")
NODE = Node("n1", "10.0.0.1", meta={"rack": "7", "a b": "c"}, tagged_addresses={"lan": "10.0.0.1"})
WEB = Service("web-1", "web", tags=("a", "v2"), port=80, meta={"k": "v"}, tagged_addresses={"lan": ServiceAddress("1.2.3.4", 8)})
CHECKS = (Check("n1", "serfHealth", "Serf", HealthStatus.PASSING), Check("n1", "web", "Web", HealthStatus.WARNING, service_tags=("a",)))
INSTANCE = ServiceInstance(NODE, WEB, CHECKS)


@pytest.mark.parametrize(
    ("schema", "record", "text", "expected"),
    [
        (SCHEMAS.node, NODE, "Node == n1", True),
        (SCHEMAS.node, NODE, 'Node=="n1"', True),
        (SCHEMAS.node, NODE, "Node == `n1`", True),
        (SCHEMAS.node, NODE, r'Node == "\u006e1"', True),
        (SCHEMAS.node, NODE, "Node != n1", False),
        (SCHEMAS.node, NODE, "Datacenter == dc1", True),
        (SCHEMAS.node, NODE, "Meta.rack == 7", True),
        (SCHEMAS.node, NODE, 'Meta["a b"] == c', True),
        (SCHEMAS.node, NODE, "Meta.nope == x", False),
        (SCHEMAS.node, NODE, "Meta.nope != x", True),
        (SCHEMAS.node, NODE, "rack in Meta and not nope in Meta", True),
        (SCHEMAS.node, NODE, "Meta contains nope", False),
        (SCHEMAS.node, NODE, "Meta is not empty", True),
        (SCHEMAS.node, NODE, "TaggedAddresses.lan == `10.0.0.1`", True),
        (SCHEMAS.node, NODE, '"1" in Node', True),
        (SCHEMAS.node, NODE, "Node not contains z", True),
        (SCHEMAS.node, NODE, "Node matches `^n[0-9]$`", True),
        (SCHEMAS.node, NODE, "Node not matches `^n`", False),
        (SCHEMAS.node, NODE, "Meta.nope matches x", False),
        (SCHEMAS.node, NODE, "Node == x or Node == n1 and Meta.rack == 8", False),
        (SCHEMAS.node, NODE, "(Node == x or Node == n1) and Meta.rack == 7", True),
        (SCHEMAS.node, NODE, "not not (Node == n1)", True),
        (SCHEMAS.node, NODE, "not Node == x and Node == n1", True),
        (SERVICE, WEB, "Port == 80 and Port != 81", True),
        (SERVICE, WEB, 'Port == "80"', True),
        (SERVICE, WEB, "Tags contains v2 and a in Tags and not b in Tags", True),
        (SERVICE, WEB, "Weights.Passing == 1 and EnableTagOverride == false", True),
        (SERVICE, WEB, "TaggedAddresses.lan.Port == 8", True),
        (SERVICE, WEB, "TaggedAddresses.wan.Port == 8", False),
        (SERVICE, WEB, "TaggedAddresses contains lan", True),
        (CHECK, CHECKS[0], "Status == passing and ServiceTags is empty", True),
        (SCHEMAS.instance, INSTANCE, "Checks.Status == warning", True),
        (SCHEMAS.instance, INSTANCE, "Checks.Status != warning", True),
        (SCHEMAS.instance, INSTANCE, "not Checks.Status == warning", False),
        (SCHEMAS.instance, INSTANCE, "Checks.ServiceTags contains a", True),
        (SCHEMAS.instance, INSTANCE, "Checks is not empty and Service.Meta.k == v and Node.Meta.rack == 7", True),
        (SCHEMAS.catalog_service, INSTANCE, "ServiceMeta.k == v and NodeMeta.rack == 7 and ServiceTags contains a", True),
    ],
)
def test_expressions_select(schema: Schema, record: object, text: str, expected: bool) -> None:
    assert compile_filter(text, schema)(record) is expected


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("Foo == bar", '1:1 (0): Selector "Foo" is not valid'),
        ("Node == n1 and Foo == bar", '1:16 (15): Selector "Foo" is not valid'),
        ("Meta.a.b == c", '1:1 (0): Selector "Meta.a.b" is not valid'),
        ("Node is empty", '1:6 (5): Invalid match operator "is empty" for selector "Node"'),
        ("Meta == x", '1:6 (5): Invalid match operator "==" for selector "Meta"'),
        ("Node", '1:5 (4): expected "==", "!=", "is", "contains", "matches", "in" or "not"'),
        ("Node == n1 junk", '1:12 (11): expected "and", "or" or the end of the expression'),
        ("Node == a-b", '1:10 (9): unexpected "-"'),
        ('Node == "a', "1:9 (8): unterminated string"),
        ('Node == "\\q"', "1:9 (8): unknown escape sequence in the string"),
        ("(Node == n1", '1:12 (11): expected ")"'),
        ('"a"', '1:4 (3): expected "in" or "not in"'),
        ("Node ==\nn1 or\n  Foo == x", '3:3 (16): Selector "Foo" is not valid'),
        ("   ", '1:4 (3): expected "(", "not", a selector or a value'),
        ("Node matches `(`", "1:14 (13): missing closing ) in the pattern"),
        ("not " * 100 + "Node == x", "1:257 (256): nesting exceeds the limit of 64 levels"),
        ("(" * 100, "1:65 (64): nesting exceeds the limit of 64 levels"),
    ],
)
def test_what_is_wrong_is_reported_with_its_position(text: str, problem: str) -> None:
    with pytest.raises(BadRequest) as raised:
        compile_filter(text, SCHEMAS.node)
    assert raised.value.field == "filter"
    assert str(raised.value) == f"Failed to create boolean expression evaluator: {problem}"


@pytest.mark.parametrize("escaped", [r"\xc3\xa9", r"\303\251", r"\u00e9", r"\xe9"])
def test_byte_escapes_are_read_as_utf8_where_that_is_valid(escaped: str) -> None:
    assert compile_filter(f'Node == "caf{escaped}"', SCHEMAS.node)(Node("café", ""))


def test_an_exposed_path_can_be_selected_by_its_origin() -> None:
    proxy = Service("p", "p", proxy='{"Expose":{"Paths":[{"Path":"/"}]}}')
    assert compile_filter("Proxy.Expose.Paths.ParsedFromCheck == false", SERVICE)(proxy)


def test_values_are_checked_against_the_type_of_the_field() -> None:
    for text, word in (("Port == abc", "a whole number"), ("Port == 1.5", "a whole number"), ("EnableTagOverride == x", "true or false")):
        with pytest.raises(BadRequest, match=word):
            compile_filter(text, SERVICE)


@given(st.text(alphabet='Node Meta.=!"`()[]andornotincontainsmatchesis0123\\\n', max_size=40))
def test_no_expression_breaks_the_parser(text: str) -> None:
    with contextlib.suppress(BadRequest):
        compile_filter(text, SCHEMAS.node)(NODE)
