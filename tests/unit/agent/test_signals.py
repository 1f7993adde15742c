"""Which signals take a node out of its cluster."""

import signal

import pytest

from rostra.agent.config import load
from rostra.agent.signals import SignalHandlers
from rostra.common.model.identity import Identity
from tests.support.builders import context_for


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize(("roles", "leaves"), [("dns", False), ("dns,gateway", False), ("gossip,dns", True), ("gateway,local", True)])
async def test_an_agent_with_only_dns_or_the_gateway_stops_without_leaving(roles, leaves, number):
    """Each DNS worker is such an agent."""
    process = context_for(load([f"-roles={roles}", "-data-dir=data", "-bind=127.0.0.1"], {}), Identity("n1", "", "dc1"))
    assert await SignalHandlers(process, None, None, is_agent=True)._should_leave(number) == leaves
