"""A stream without a token does not outlive the agent's default token."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest

from rostra.agent.tokens import AgentTokens
from rostra.common.rpc.caller import TOKEN, TOKEN_KEY, take_token
from rostra.common.rpc.handlers import Handlers
from rostra.config import load
from rostra.gateway.grpc_port.default_token import CHANGED, with_default_token

PATH = "/rostra.v1.EventService/WatchEvents"


class Context:
    def __init__(self, secret: str) -> None:
        self.invocation_metadata = lambda: ((TOKEN_KEY, secret),)

    async def abort(self, code: grpc.StatusCode, details: str, trailing: object) -> None:
        raise ConnectionError(f"{code.name}: {details}")


class Port:
    """Its method sends the token that it acts for, again and again."""

    def __init__(self) -> None:
        self.tokens = AgentTokens(load(["-dev", '-hcl=acl { enabled = true tokens { default = "first" } }'], {}).settings.acl, None)
        self.has_ended = asyncio.Event()

        async def watch(request: object, context: Any) -> AsyncIterator[str]:
            take_token(context)
            try:
                while True:
                    yield TOKEN.get()
            finally:
                self.has_ended.set()

        self._method: Any = with_default_token(Handlers({PATH: grpc.unary_stream_rpc_method_handler(watch)}), self.tokens).methods[PATH]

    def open(self, secret: str = "") -> Any:
        return self._method.unary_stream(None, Context(secret))


@pytest.mark.parametrize("secret", ["second", ""])
async def test_the_method_ends_even_while_its_client_does_not_read(secret: str) -> None:
    port = Port()
    stream = port.open()
    assert await anext(stream) == "first"
    await port.tokens.set("default", secret)
    await asyncio.wait_for(port.has_ended.wait(), 60)
    with pytest.raises(ConnectionError, match=f"UNAVAILABLE: {CHANGED}"):
        await anext(stream)
    stream = port.open()
    assert await anext(stream) == secret
    await stream.aclose()


async def test_a_stream_goes_on_if_it_has_a_token_or_another_token_changes() -> None:
    port = Port()
    own, without = port.open("own"), port.open()
    assert await anext(without) == "first"
    await port.tokens.set("dns", "other")
    assert await anext(without) == "first"
    await without.aclose()
    assert port.has_ended.is_set()
    assert await anext(own) == "own"
    await port.tokens.set("default", "second")
    assert await anext(own) == "own"
    await own.aclose()
