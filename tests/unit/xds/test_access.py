"""When a service without visible instances is an error, and when it is an empty list."""

from types import SimpleNamespace

import pytest

from rostra.common.access.caller import Caller
from rostra.common.access.levels import Level, Resource
from rostra.common.access.permissions import Permissions, Policy
from rostra.common.access.rules import Rule
from rostra.common.model.topics import Topic, TopicKind
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.xds.access import XdsAccess


def refusal(levels: dict[str, Level]) -> str:
    """Returns the refusal for ``web``. A name that ends with ``*`` is a prefix."""
    rules = [Rule(Resource.SERVICE, name.rstrip("*"), name.endswith("*"), level) for name, level in levels.items()]
    policy = Policy("p", [*rules, Rule(Resource.NODE, "", is_prefix=True, level=Level.READ)])
    permissions = SimpleNamespace(caller=Caller("a", Permissions([policy], datacenter="dc1", default=Level.DENY)))
    return XdsAccess(None, SimpleNamespace(cached_permissions=lambda token: permissions), str).refusal("", "web")


@pytest.mark.parametrize("name", ["web", "Web", "WE*", "*"])
def test_a_token_that_can_read_one_spelling_gets_the_empty_list(name: str) -> None:
    assert not refusal({name: Level.READ})


@pytest.mark.parametrize(
    "levels",
    [{}, {"We": Level.READ}, {"Webs*": Level.READ}, {"*": Level.READ, "web": Level.DENY}, {"W*": Level.READ, "Web": Level.DENY}],
)
def test_other_tokens_get_an_error(levels: dict[str, Level]) -> None:
    assert "service:read" in refusal(levels)


def test_a_name_in_use_gets_the_dns_token_when_the_servers_enable_access_control() -> None:
    topics, permissions = (Topic(TopicKind.SERVICE, "web"),), {"dns": EVERYBODY}
    callers = SimpleNamespace(is_on=False, cached_permissions=permissions.get)
    reader = XdsAccess(SimpleNamespace(peek=tuple), callers, lambda: "dns").reader_for("")
    assert reader.peek(topics) == topics
    callers.is_on, permissions["dns"] = True, TokenPermissions(EVERYBODY.caller, {TopicKind.SERVICE: "of dns"})
    assert [topic.visible_set for topic in reader.peek(topics)] == ["of dns"]
