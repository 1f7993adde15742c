import asyncio

import pytest

from rostra.common.access import Level, Resource
from rostra.common.access.grants import MAX_TEXT, Grants
from rostra.common.access.rules import MAX_RULES
from rostra.common.model.access import Link, NodeIdentity, Policy, Role, ServiceIdentity, Token

READER = Policy("1", "reader", rules='key_prefix "" { policy = "read" }')
WRITER = Policy("2", "writer", rules='key "a" { policy = "write" }')


def long_policy(number: int, rules: int = MAX_RULES) -> Policy:
    return Policy(f"long{number}", f"long{number}", rules="\n".join(f'key "{number}/{i}" {{policy="read"}}' for i in range(rules)))


def test_policies_and_identities_of_token_and_roles_count_together():
    token = Token("t", policies=(Link("1"),), node_identities=(NodeIdentity("n1", "dc1"), NodeIdentity("n2", "dc2")))
    role = Role("r", "r", policies=(Link("2"),), service_identities=(ServiceIdentity("web"), ServiceIdentity("db", ("dc2",))))
    granted = Grants("dc1", Level.DENY).permissions(token, [READER, WRITER], [role])
    assert granted.allows(Resource.KEY, Level.READ, "b")
    assert granted.allows(Resource.KEY, Level.WRITE, "a")
    assert [granted.allows(Resource.SERVICE, Level.WRITE, name) for name in ("web", "db")] == [True, False]
    assert [granted.allows(Resource.NODE, Level.WRITE, name) for name in ("n1", "n2")] == [True, False]


def test_tokens_with_the_same_links_share_their_permissions_until_a_policy_changes():
    grants = Grants("dc1", Level.DENY)
    first = grants.permissions(Token("t"), [READER, WRITER], [])
    assert grants.permissions(Token("u"), [WRITER, READER], []) is first
    changed = grants.permissions(Token("u"), [WRITER, Policy("1", "reader", rules="", modify_index=9)], [])
    assert not changed.allows(Resource.KEY, Level.READ, "b")


def test_policies_of_other_datacenters_are_not_read():
    elsewhere = Policy("3", "elsewhere", rules="not a policy", datacenters=("dc2",))
    granted = Grants("dc1", Level.DENY).permissions(Token("t"), [READER, elsewhere], [])
    assert granted.allows(Resource.KEY, Level.READ, "b")


def test_a_token_with_an_unreadable_policy_has_no_permissions_even_if_the_default_is_allow():
    lines = []
    granted = Grants("dc1", Level.WRITE, lines.append).permissions(Token("t"), [READER, Policy("3", "broken", rules="key {{")], [])
    assert not any(granted.allows(resource, Level.READ, "b") for resource in Resource)
    assert len(lines) == 1
    assert lines[0].startswith("token t has no permissions: policy broken: Failed to parse ACL rules: At 1:")


def test_a_long_policy_is_read_in_a_thread_and_kept():
    async def scenario():
        grants = Grants("dc1", Level.DENY)
        policy = long_policy(1, rules=500)
        assert len(policy.rules) > MAX_TEXT
        assert grants.permissions(Token("t"), [policy], []) is None
        granted = await grants.prepare(Token("t"), [policy], [], asyncio.to_thread)
        assert granted.allows(Resource.KEY, Level.READ, "1/499")
        assert grants.permissions(Token("t"), [policy], []) is granted
        assert grants.permissions(Token("t"), [policy, WRITER], []) is not None, "the rules of the long policy are known"

    asyncio.run(scenario())


@pytest.mark.ci
def test_a_token_with_too_many_rules_has_no_permissions():
    async def scenario():
        lines = []
        grants = Grants("dc1", Level.WRITE, lines.append)
        policies = [long_policy(number) for number in range(5)]
        granted = await grants.prepare(Token("t"), policies, [], asyncio.to_thread)
        assert not granted.allows(Resource.KEY, Level.READ, "0/0")
        assert "rules in total, which exceeds the limit of 16384" in lines[0]

    asyncio.run(scenario())


def test_permissions_and_rules_are_kept_while_a_token_has_them():
    grants = Grants("dc1", Level.DENY)
    shared = grants.permissions(Token("t"), [READER], [])
    grants.permissions(Token("u"), [READER], [])
    grants.permissions(Token("v"), [READER, WRITER], [])
    for key in ("t", "v", "never seen"):
        grants.forget_token(key)
    assert set(grants.policies) == {READER.id}
    assert grants.permissions(Token("u"), [READER], []) is shared
    grants.permissions(Token("u"), [WRITER], [])
    assert set(grants.policies) == {WRITER.id}, "the token has other links now"
    grants.forget_policy(WRITER.id)
    assert not grants.policies
    assert not grants.tokens


def test_the_least_recently_used_permissions_make_room(monkeypatch):
    monkeypatch.setattr("rostra.common.access.grants._CACHE_SIZE_MAX", 60)
    grants = Grants("dc1", Level.DENY)
    for number in (1, 2, 1, 3):
        grants.permissions(Token(f"t{number}"), [long_policy(number, rules=10)], [])
    assert (set(grants.tokens), set(grants.policies)) == ({"t1", "t3"}, {"long1", "long3"})
