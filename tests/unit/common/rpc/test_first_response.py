"""The first response of several servers, of which some fail or hang."""

import asyncio

import pytest

from rostra.common.rpc.first_response import first_response
from rostra.errors import NoPath, PermissionDenied, Timeout, Unavailable


class Server:
    """Answers with its name, raises its error, or hangs if it has neither."""

    def __init__(self, response=None):
        self.response = response
        self.asked = False
        self.cancelled = False

    async def __call__(self):
        self.asked = True
        if isinstance(self.response, Exception):
            raise self.response
        if self.response is None:
            try:
                await asyncio.Event().wait()
            finally:
                self.cancelled = True
        return self.response


async def test_a_server_that_answers_is_the_only_one_asked():
    servers = Server("a"), Server("b")
    assert await first_response(servers, next_after_s=5.0, within_s=10.0) == "a"
    assert not servers[1].asked


async def test_the_next_is_asked_at_once_after_an_error_and_soon_after_silence():
    servers = Server(Unavailable("gone")), Server(), Server("c")
    assert await first_response(servers, next_after_s=0.01, within_s=10.0) == "c"
    assert servers[1].cancelled


async def test_without_an_answer_the_last_error_or_the_time_limit_ends_it():
    with pytest.raises(NoPath):
        await first_response([Server(Unavailable("gone")), Server(NoPath())], next_after_s=5.0, within_s=10.0)
    hangs = Server()
    with pytest.raises(Timeout):
        await first_response([hangs], next_after_s=0.01, within_s=0.05)
    assert hangs.cancelled


async def test_a_refusal_is_not_hidden_by_a_failed_server_or_a_closed_channel():
    async def closed():
        raise asyncio.CancelledError

    with pytest.raises(PermissionDenied):
        await first_response([Server(PermissionDenied("no")), Server(NoPath()), closed], next_after_s=60.0, within_s=120.0)
