"""gzip, for clients that accept it (RFC 9110, section 12.5.3)."""

import asyncio
import zlib
from collections.abc import AsyncGenerator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing
from typing import Final

from rostra.gateway.http.heads import has_zero_weight
from rostra.gateway.http.response import Header, HttpResponse

MIN_BYTES: Final = 1024
"""Smaller bodies fit into one packet and are not compressed. Consul compresses everything."""
LARGE_BYTES: Final = 256 * 1024
"""Compressing a larger body takes milliseconds, so it is done in a thread (zlib releases the GIL)."""

GZIP: Final[Header] = (b"Content-Encoding", b"gzip")
BEST_LEVEL: Final = 9
"""The compression level for data that is compressed once and sent often."""
_LEVEL: Final = 1
_GZIP_FORMAT: Final = 31
_RAW_FORMAT: Final = -15
_THREAD: Final = ThreadPoolExecutor(1, "gateway-gzip")


def accepts_gzip(value: str) -> bool:
    """Whether ``Accept-Encoding`` allows gzip. An entry for gzip takes precedence over ``*``."""
    accepts_any = False
    for part in value.split(","):
        name, _, parameters = part.partition(";")
        coding = name.strip().lower()
        if coding == "gzip":
            return not (parameters and has_zero_weight(part))
        if coding == "*":
            accepts_any = not has_zero_weight(part)
    return accepts_any


def compress(body: bytes) -> bytes:
    """Compresses a body. Equal bodies give equal bytes."""
    packer = zlib.compressobj(_LEVEL, wbits=_GZIP_FORMAT)
    return packer.compress(body) + packer.flush()


async def compressed_stream(chunks: AsyncGenerator[bytes]) -> AsyncGenerator[bytes]:
    """Compresses a body that comes in short chunks."""
    packer = zlib.compressobj(_LEVEL, wbits=_GZIP_FORMAT)
    async with aclosing(chunks):
        async for chunk in chunks:
            yield packer.compress(chunk)
    yield packer.flush()


async def compress_part(text: bytes) -> bytes:
    """Compresses one block of a stream, in a thread if it is large. The block ends on a byte boundary, and refers to no earlier data."""
    if len(text) < LARGE_BYTES:
        return deflate_block(text)
    return await asyncio.get_running_loop().run_in_executor(_THREAD, deflate_block, text)


def deflate_block(text: bytes, level: int = _LEVEL) -> bytes:
    """Compresses one self-contained block of a stream, synchronously."""
    packer = zlib.compressobj(level, wbits=_RAW_FORMAT)
    return packer.compress(text) + packer.flush(zlib.Z_SYNC_FLUSH)


def should_compress(headers: Sequence[Header], body: bytes) -> bool:
    """Whether to compress a response for a client that accepts it."""
    return len(body) >= MIN_BYTES and not any(name == b"Content-Encoding" for name, _ in headers)


def compressed_now(response: HttpResponse) -> HttpResponse:
    """Returns the response with its body compressed."""
    return HttpResponse(response.status, (GZIP, *response.headers), compress(response.body), response.expires_ns)


async def compressed(response: HttpResponse) -> HttpResponse:
    """Returns the response, compressed if ``should_compress``. A large body is compressed in a thread."""
    if not should_compress(response.headers, response.body):
        return response
    if len(response.body) < LARGE_BYTES:
        return compressed_now(response)
    return await asyncio.get_running_loop().run_in_executor(_THREAD, compressed_now, response)
