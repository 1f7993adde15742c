"""Lists of keys: ``?recurse`` and ``?keys`` (https://developer.hashicorp.com/consul/api-docs/kv#read-key).

A list may be long. It arrives from the catalog in parts, and each is encoded and sent before the next, so that other requests are served in
between. A short list is sent as an ordinary response with ``Content-Length``.

A list that does not block gets no view, because the same keys are seldom listed again.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from typing import Final

from rostra.common.access.hiding import may_hide_keys
from rostra.common.loop.time_slices import TimeSlice, start_request
from rostra.common.model.consistency import Consistency
from rostra.common.model.keys import KeyValue
from rostra.common.role_clients.keys import KeyValueClient
from rostra.gateway.api.kv.key_requests import key_of, separator_of
from rostra.gateway.http.encoding import indent_json, join_list
from rostra.gateway.http.request import Parameters, Request, parse_index
from rostra.gateway.http.response import JSON, VARY, HttpError, HttpResponse, StreamedResponse, filtered_if
from rostra.gateway.reads.anonymous import NEEDS_TOKEN, needs_token_for_prefix
from rostra.gateway.reads.key_values import keys_json, list_body, list_response, names_json
from rostra.gateway.reads.reads import contact_headers

CHUNK_BYTES: Final = 64 * 1024
CHUNK_ITEMS: Final = 1024
"""Parts are collected into a chunk until one of these limits is reached. Each chunk is sent in one call."""
MAX_PAGE: Final = 2**32 - 1


async def list_keys(keys: KeyValueClient, request: Request, consistency: Consistency, *, pretty: bool) -> HttpResponse | StreamedResponse:
    """Returns the response to ``?recurse`` or ``?keys``. The parameters ``start-after`` and ``limit`` select a part of the list; Consul has
    no such parameters."""
    parameters, prefix = request.parameters, key_of(request)
    names_only = "keys" in parameters
    time_slice = await start_request()  # before the catalog starts, so that it does not run ahead of the encoding
    found = await keys.list(
        prefix,
        consistency,
        names_only=names_only,
        separator=separator_of(parameters) if names_only else b"",
        after=parameters.get("start-after").encode(),
        limit=_limit(parameters),
    )
    headers = (*filtered_if(may_hide_keys(request.permissions.caller, prefix)), *contact_headers(max(1, found.index), found.contact))
    if needs_token_for_prefix(request.permissions.caller, prefix):
        headers = (NEEDS_TOKEN, *headers)
    chunks = _chunks(found.parts, time_slice, names_only=names_only)
    nothing: list[bytes] = []
    first, second = await anext(chunks, nothing), await anext(chunks, nothing)
    if second:
        return StreamedResponse((JSON, VARY, *headers), _stream(first, second, chunks, pretty=pretty), is_finite=True)
    return list_response(list_body(first) if first or prefix or not names_only else b"[]", pretty, headers)


def _limit(parameters: Parameters) -> int:
    """Returns the maximum number of items, or 0 for no limit."""
    text = parameters.get("limit")
    limit = parse_index(text) if text else 0
    if limit is None or limit > MAX_PAGE:
        raise HttpError(400, "Invalid limit")
    return limit


async def _chunks(parts: AsyncGenerator[Sequence[KeyValue]], time_slice: TimeSlice, *, names_only: bool) -> AsyncGenerator[list[bytes]]:
    """Yields the encoded list in chunks. Each item of a chunk holds the names or records of one part, separated by commas."""
    chunk: list[bytes] = []
    size, count, is_first = 0, 0, True
    try:
        async for part in parts:
            if not is_first and time_slice.is_over():
                await time_slice.next()
            is_first = False
            if part:
                chunk.append((names_json if names_only else keys_json)(part)[1:-1])
                size, count = size + len(chunk[-1]), count + len(part)
            if size >= CHUNK_BYTES or count >= CHUNK_ITEMS:
                yield chunk
                chunk, size, count = [], 0, 0
        if chunk:
            yield chunk
    finally:
        await parts.aclose()


async def _stream(first: list[bytes], second: list[bytes], others: AsyncGenerator[list[bytes]], *, pretty: bool) -> AsyncIterator[bytes]:
    """Yields the JSON list of all items."""
    try:
        yield _inner(first, pretty=pretty, start=b"[")
        yield _inner(second, pretty=pretty, start=b",")
        async for chunk in others:
            yield _inner(chunk, pretty=pretty, start=b",")
        yield b"\n]\n" if pretty else b"]"
    finally:
        await others.aclose()


def _inner(items: list[bytes], *, pretty: bool, start: bytes) -> bytes:
    """Returns ``start`` followed by the items, without the list's brackets."""
    if not pretty:
        return start + b",".join(items)
    return start + indent_json(join_list(items))[1:-3]
