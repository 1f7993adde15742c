"""Key writes do not make a default read of other records wait for a barrier, but every other write does."""

import json

import pytest

from rostra.common.model.consistency import Consistency
from rostra.common.model.topics import NODES, SESSIONS_TOPIC, key_names_topic, key_topic, keys_topic
from tests.support.waiting import until

from .live_node import live_node

pytestmark = pytest.mark.ci


async def test_a_barrier_outlasts_key_writes_only_for_other_topics(monkeypatch):
    async with live_node("separate", monkeypatch) as node, node.new_gateway() as client:

        def barrier_for(*topics):
            return node.hub.immediate_barrier(Consistency.DEFAULT, 1, topics or None)

        async def outlasts_key_writes():
            await client.ask("/v1/catalog/nodes")
            await node.hub.stream.barrier(Consistency.DEFAULT)
            await client.write("/v1/kv/a", b"1")
            await client.write("/v1/kv/a?recurse", method="DELETE")
            return barrier_for(NODES, SESSIONS_TOPIC) and not barrier_for()

        async def has_management_token():
            return (await client.ask("/v1/acl/policies?consistent")).status == 200

        await until(has_management_token)
        await until(outlasts_key_writes)  # the agent's own writes may come in between
        assert not any(barrier_for(NODES, topic) for topic in (key_topic(b"a"), keys_topic(b""), key_names_topic(b"", b"/")))
        with monkeypatch.context() as patch:
            patch.setattr(node.hub.stream, "_join", None)  # a barrier would fail
            assert [each["Node"] for each in json.loads((await client.ask("/v1/catalog/nodes")).body)] == ["n1"]

        host = {"Node": "n2", "Address": "10.0.0.2"}
        for write in [
            ("/v1/catalog/register", host),
            ("/v1/txn", [{"KV": {"Verb": "set", "Key": "a"}}, {"Node": {"Verb": "delete", "Node": host}}]),
            ("/v1/session/create", {}),
            ("/v1/acl/policy", {"Name": "new"}),
        ]:
            await until(outlasts_key_writes)
            before = barrier_for(NODES)
            await client.write(*write)
            await client.write("/v1/kv/a", b"2")
            assert before is None or barrier_for(NODES) is not before, write
