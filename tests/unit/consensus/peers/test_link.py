"""What waits in front of a peer's stream, and what leaves together."""

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, cast

from rostra.consensus.core.messages import NO_RESPONSE, AppendRequest, Message, ReadIndexReply
from rostra.consensus.core.model import Entry, PeerId
from rostra.consensus.peers.link import ExchangeStream, Link, PeerAccess
from rostra.consensus.peers.wire import MAX_BATCH_BYTES
from rostra.errors import RostraError

LEADER, PEER = PeerId("n1", "s1"), PeerId("n2", "s2")
DEADLINE_S = 20.0


class Stream:
    """Keeps what is sent, batch by batch."""

    def __init__(self) -> None:
        self.batches: list[list[Message]] = []
        self.sent = asyncio.Event()

    async def send(self, batch: Sequence[Message]) -> None:
        self.batches.append(list(batch))
        self.sent.set()

    async def refusal(self) -> RostraError:
        return cast(RostraError, await asyncio.get_running_loop().create_future())


def notice(commit_index: int) -> AppendRequest:
    return AppendRequest("c", LEADER, PEER, 3, NO_RESPONSE, 9, 3, commit_index)


def append(commit_index: int) -> AppendRequest:
    return AppendRequest("c", LEADER, PEER, 3, 7, 9, 3, commit_index, [Entry(10, 3, 2, 0, b"x")])


@asynccontextmanager
async def open_link() -> AsyncGenerator[tuple[Link, Stream]]:
    link, stream = Link(cast(PeerAccess, None), PEER), Stream()
    async with asyncio.timeout(DEADLINE_S):
        pump = asyncio.create_task(link._pump(cast(ExchangeStream, stream)))
        await asyncio.sleep(0)
        yield link, stream
        pump.cancel()


async def first_batch(puts: Callable[[Link], Any]) -> list[Message]:
    async with open_link() as (link, stream):
        puts(link)
        await stream.sent.wait()
        return stream.batches[0]


async def test_the_messages_of_a_turn_leave_together_and_in_order() -> None:
    messages: list[Message] = [notice(9), append(9), ReadIndexReply("c", LEADER, PEER, 3, context=1, index=9)]
    assert await first_batch(lambda link: [link.put(each) for each in messages]) == messages


async def test_a_batch_ends_before_its_limit() -> None:
    large = AppendRequest("c", LEADER, PEER, 3, 7, 9, 3, 9, [Entry(10, 3, 2, 0, bytes(MAX_BATCH_BYTES // 2 - 100))])
    assert await first_batch(lambda link: [link.put(large) for _ in range(3)]) == [large, large]
