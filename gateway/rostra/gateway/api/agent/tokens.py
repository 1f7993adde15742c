"""``/v1/agent/token``: the tokens that this agent acts for.

https://developer.hashicorp.com/consul/api-docs/agent#update-acl-tokens
"""

from __future__ import annotations

from rostra.errors import NotFound
from rostra.gateway.api.base.upstreams import AgentApi
from rostra.gateway.http.answer import DONE, Answer, HttpError
from rostra.gateway.http.bodies import Body, decode_body
from rostra.gateway.http.request import Request


class AgentTokenBody(Body):
    """The new secret; empty: none."""

    token: str = ""


class AgentTokenEndpoint:
    """``set`` is the endpoint."""

    def __init__(self, agent: AgentApi) -> None:
        self._agent = agent

    async def set(self, request: Request) -> Answer:
        body = decode_body(request.body, AgentTokenBody)
        try:
            await self._agent.set_token(request.tail, body.token)
        except NotFound as error:
            raise HttpError(404, str(error)) from None
        return DONE
