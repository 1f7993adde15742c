"""The advice for a refused entry names the setting that its token comes from."""

import pytest

from rostra.common.model.catalog import Node, Service
from rostra.common.model.topics import node_service_key
from rostra.local.core import Definitions, LocalState
from rostra.local.records import Origin
from rostra.local.refusals import describe_refusal
from rostra.local.sources import containers, pods

WEB = Service("web-1", "web")
DENIED = "Permission denied: token with AccessorID 'x' lacks permission 'service:write' on \"web\""


@pytest.mark.parametrize("token", ["", "its own"])
@pytest.mark.parametrize(("source", "setting"), [(containers.Containers.name, "containers.token"), (pods.Pods.name, "kubernetes.token")])
def test_a_grant_is_advised_only_where_the_token_of_the_node_counts(source: str, setting: str, token: str) -> None:
    state = LocalState(Node("n1", "10.0.0.1"))
    state.define(Definitions([(WEB, [])], tokens={node_service_key(WEB.id): token}), 0.0, Origin(source, "thing a"))
    entry = describe_refusal(state, WEB, DENIED)
    assert (entry.source, entry.reason) == ("thing a", "the token lacks permission 'service:write' on \"web\"")
    assert setting in entry.advice
    assert ("rostra node grant n1" in entry.advice) == (not token)


def test_a_token_is_advised_only_for_a_refusal_of_the_token() -> None:
    state = LocalState(Node("n1", "10.0.0.1"))
    state.register_service(WEB, [], token="deleted", now=0.0)
    assert describe_refusal(state, WEB, "ACL not found").advice.startswith("Register it again")
    assert describe_refusal(state, WEB, "the write is too large").advice == ""
