"""Which answers are marked as incomplete for the want of a token."""

import pytest

from rostra.common.access.caller import ReportingCaller
from rostra.common.model.access import ANONYMOUS_SECRET, ANONYMOUS_TOKEN
from rostra.common.model.topics import ANY_CHECKS, NODES, SERVICES, Topic, TopicKind
from rostra.gateway.reads.anonymous import token_need, token_need_headers
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.views.view import View
from tests.unit.views.access.known_tokens import callers_of

WEB, SHOP = Topic(TopicKind.SERVICE, "web"), Topic(TopicKind.KEYS, "shop/")
READS_WEB, READS_N1 = 'service "web" { policy = "read" }', 'node "n1" { policy = "read" }'


async def permissions_of(secret, rules):
    callers, _ = callers_of({secret: rules})
    return await callers.permissions(secret)


def is_marked(permissions, topic, *, hides=False, has_filter=False):
    view = View(topic)
    view.hides = hides
    return bool(token_need_headers(token_need(permissions, (topic,), has_filter=has_filter), (view,)))


@pytest.mark.parametrize("topic", [WEB, SERVICES, NODES, ANY_CHECKS, SHOP], ids=lambda topic: topic.kind.name)
@pytest.mark.parametrize("has_filter", [False, True])
async def test_without_any_right_even_a_true_empty_answer_is_marked_unless_there_is_a_token(topic, has_filter):
    anonymous = await permissions_of(ANONYMOUS_SECRET, "")
    assert is_marked(anonymous, topic, has_filter=has_filter)
    assert not is_marked(await permissions_of("weak", ""), topic, hides=True, has_filter=has_filter)
    reporting = ReportingCaller(ANONYMOUS_TOKEN, anonymous.caller.permissions, pytest.fail)
    assert not is_marked(TokenPermissions(reporting, {}), topic, has_filter=has_filter)
    assert [is_marked(EVERYBODY, topic, hides=hides, has_filter=has_filter) for hides in (False, True)] == [False, True]


@pytest.mark.parametrize(
    ("topic", "rules"),
    [(WEB, f"{READS_WEB} {READS_N1}"), (SERVICES, READS_WEB), (NODES, READS_N1), (SHOP, 'key_prefix "shop" { policy = "read" }')],
)
async def test_with_a_right_only_an_answer_that_hides_something_is_marked(topic, rules):
    anonymous = await permissions_of(ANONYMOUS_SECRET, rules)
    assert not is_marked(anonymous, topic)
    assert is_marked(anonymous, topic, hides=True)
    assert not is_marked(anonymous, topic, hides=True, has_filter=True)


@pytest.mark.parametrize("rules", [READS_WEB, READS_N1])
async def test_instances_need_both_permissions(rules):
    assert is_marked(await permissions_of(ANONYMOUS_SECRET, rules), WEB)
