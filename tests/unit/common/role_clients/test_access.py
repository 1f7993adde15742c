"""An ACL write waits for this process's views if it can change cached permissions."""

import pytest

from rostra.common.model.access import AccessKind, BindingRule, Policy, Role, Token
from rostra.common.model.proto_access import access_record_to_proto
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.calls import ServerChoice
from rostra.v1 import acl_pb2

RULE = BindingRule("id", "method", "service", "web")


class Server(ServerChoice):
    def __init__(self, response):
        self.response = response
        self.waits = 0

    async def call_with_retries(self, attempt, repeat):
        return self.response

    async def catch_up(self, index):
        self.waits += 1


@pytest.mark.parametrize("create", [True, False])
@pytest.mark.parametrize("record", [Policy("id", "name"), Role("id", "name"), Token("id", "secret"), RULE])
async def test_only_the_update_of_a_policy_role_or_token_waits(record, create):
    server = Server(acl_pb2.SetAclRecordResponse(record=access_record_to_proto(record)))
    await AccessClient(server).set(record, create=create)
    assert server.waits == (0 if create or isinstance(record, BindingRule) else 1)


@pytest.mark.parametrize("kind", list(AccessKind))
async def test_every_deletion_waits_except_that_of_a_binding_rule(kind):
    server = Server(acl_pb2.DeleteAclRecordResponse(index=7))
    assert await AccessClient(server).delete(kind, "id") == 7
    assert server.waits == (0 if kind is AccessKind.BINDING_RULE else 1)
