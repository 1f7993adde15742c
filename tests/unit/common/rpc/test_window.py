"""The window of flow control that a channel offers. gRPC ignores an option that it does not know, so the test reads the frames."""

import asyncio
from contextlib import closing

from rostra.common.rpc import channels

PREFACE_BYTES, HEAD_BYTES, WINDOW_UPDATE, FIRST_WINDOW = 24, 9, 8, 65_535  # RFC 9113


async def test_the_fixed_window_is_also_that_of_the_connection():
    accepted = asyncio.Queue()
    with closing(await asyncio.start_server(lambda *streams: accepted.put_nowait(streams), "127.0.0.1", 0)) as server:
        async with channels.connect(f"127.0.0.1:{server.sockets[0].getsockname()[1]}") as channel:
            channel.get_state(try_to_connect=True)
            reader, writer = await accepted.get()
            with closing(writer):
                await reader.readexactly(PREFACE_BYTES)
                while (head := await reader.readexactly(HEAD_BYTES))[3] != WINDOW_UPDATE:
                    await reader.readexactly(int.from_bytes(head[:3]))
                assert FIRST_WINDOW + int.from_bytes(await reader.readexactly(4)) == channels.WINDOW_BYTES
