"""A node names the services that it could not register again."""

from types import SimpleNamespace

from rostra.common.model.catalog import Node, Service
from rostra.common.model.token_replacement import sync_secret
from rostra.common.telemetry import troubles
from rostra.errors import Unavailable, UnknownToken
from rostra.local.core import LocalState
from rostra.local.tokens.gone import GoneTokens
from tests.unit.views.access.known_tokens import callers_of

EVERY_SERVICE = 'service_prefix "" { policy = "write" }'


async def test_services_are_named_while_their_token_is_gone_and_no_other_may_write_them():
    state = LocalState(Node("n1", "10.0.0.1"))
    callers, tokens = callers_of({"admin": EVERY_SERVICE, "new": EVERY_SERVICE, "agent": 'service "db" { policy = "write" }'})
    replaced = set()

    async def explain(checks, secret):
        if secret not in replaced:
            raise UnknownToken()

    gone = GoneTokens(
        state, SimpleNamespace(for_requests="", for_agent="agent", for_definitions=""), callers, SimpleNamespace(explain=explain)
    )

    async def named():
        await gone.scan()
        return [each.details for each in troubles.active() if each.kind == "token_gone"]

    for name, token in (("web", "admin"), ("db", "admin"), ("mail", "new"), ("open", "")):
        state.register_service(Service(f"{name}-1", name), token=token, now=0.0)
    assert await named() == []
    tokens.remove("admin")
    assert await named() == ["Their IDs: web-1."]
    tokens.refusal = Unavailable("no server answers")
    assert await named() == ["Their IDs: web-1."]
    tokens.refusal = None
    replaced.add(sync_secret("admin", "agent"))
    assert await named() == []
    replaced.clear()
    assert await named() == ["Their IDs: web-1."]
    state.register_service(Service("web-1", "web"), token="new", now=0.0)
    assert await named() == []
