"""Templates of prepared queries: what Consul 1.8.7 made of the same texts."""

import pytest

from rostra.common.model.queries import PreparedQuery, QueryFailover, QueryTemplate, ServiceQuery
from rostra.common.model.query_templates import check_template, fill_template
from rostra.errors import BadRequest


def template(service="web", regexp=r"^geo-(.*?)-(.*)$", **more):
    return PreparedQuery("", "geo-", template=QueryTemplate("name_prefix_match", regexp), service=ServiceQuery(service, **more))


@pytest.mark.parametrize(
    ("text", "filled"),
    [
        ("web", "web"),
        ("${name.full}", "geo-Web-v1"),
        ("${ name.suffix }", "Web-v1"),
        ("${name.full} ${name.prefix}", "geo-Web-v1 geo-"),
        ("${match(0)}|${match( 1)}|${ match (2) }", "geo-Web-v1|Web|v1"),
        ("a${match(9)}${match(-1)}${agent.segment}b", "ab"),
        ("$${name.full}", "${name.full}"),
        ("$$${name.prefix}$$", "$geo-$"),
        ("$x}a$", "$x}a$"),
        ("a\\b", "a\\b"),
    ],
)
def test_a_text_is_filled_in(text, filled):
    check_template(template(text))
    assert fill_template(template(text), "geo-Web-v1").service.service == filled


def test_names_that_differ_in_case_have_no_groups_and_keep_their_prefix():
    filled = fill_template(template("${match(1)}", near="${name.suffix}"), "GEO-web-v1").service
    assert (filled.service, filled.near) == ("", "GEO-web-v1")


def test_every_text_of_the_service_is_filled_in_and_empty_tags_can_be_dropped():
    text = "${match(1)}"
    query = template(
        text,
        failover=QueryFailover(1, ("x", text)),
        ignore_check_ids=(text,),
        near=text,
        tags=(text, "${match(7)}", "!"),
        node_meta={"k": text},
        service_meta={text: text},
    )
    assert fill_template(query, "geo-a-b").service == ServiceQuery(
        "a", QueryFailover(1, ("x", "a")), ignore_check_ids=("a",), near="a", tags=("a", "", "!"), node_meta={"k": "a"},
        service_meta={text: "a"},
    )  # fmt: skip
    query = PreparedQuery("", "geo-", template=QueryTemplate("name_prefix_match", "", remove_empty_tags=True), service=query.service)
    assert fill_template(query, "geo-a-b").service.tags == ("!",)


def test_a_long_name_cannot_make_a_text_grow_without_end():
    query = template("${name.full}" * 80)
    check_template(query)
    with pytest.raises(BadRequest, match="is too long after expansion for this name"):
        fill_template(query, "geo-" + "x" * 1000)


@pytest.mark.parametrize(
    ("query", "text"),
    [
        (PreparedQuery("", "a", template=QueryTemplate("bogus")), "Bad Template.Type 'bogus'"),
        (template(regexp="("), "Bad Regexp: error parsing regexp: missing closing ) in the pattern: `(`"),
        (template("${name.nope}"), "Bad evaluation for '${name.nope}' in Service.Service: 1:3: unknown variable accessed: name.nope"),
        (template("ab${ name}"), "Bad evaluation for 'ab${ name}' in Service.Service: 1:6: unknown variable accessed: name"),
        (
            template("${upper(name.full)}"),
            "Bad evaluation for '${upper(name.full)}' in Service.Service: 1:3: unknown function called: upper",
        ),
        (template("a${"), "Bad format 'a${' in Service.Service: parse error: syntax error"),
        (template("${name.full"), "Bad format '${name.full' in Service.Service: parse error: syntax error"),
        (template("${}"), "Bad format '${}' in Service.Service: parse error: syntax error"),
        (template(tags=("a", "${x}")), "Bad evaluation for '${x}' in Service.Tags[1]: 1:3: unknown variable accessed: x"),
        (template(node_meta={"a": "${x}"}), "Bad evaluation for '${x}' in Service.NodeMeta[a]: 1:3: unknown variable accessed: x"),
        (
            template(failover=QueryFailover(0, ("${x}",))),
            "Bad evaluation for '${x}' in Service.Failover.Datacenters[0]: 1:3: unknown variable accessed: x",
        ),
    ],
)
def test_a_mistake_is_named_with_its_location(query, text):
    with pytest.raises(BadRequest) as refused:
        check_template(query)
    assert str(refused.value) == f"failed compiling template: {text}"
