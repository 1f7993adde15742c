"""``/v1/txn``: https://developer.hashicorp.com/consul/api-docs/txn"""

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from rostra.common.access.hiding import may_hide_results
from rostra.common.access.levels import Resource
from rostra.common.loop.time_slices import TimeSlice, start_request
from rostra.common.model.catalog import Check, Node, Service
from rostra.common.model.consistency import Contact
from rostra.common.model.key_rules import find_errors
from rostra.common.model.keys import KeyValue, OperationError, TransactionResult
from rostra.errors import BadRequest, RostraError
from rostra.gateway.api.base.endpoint_group import EndpointGroup
from rostra.gateway.api.base.permissions import WRITE, WRITE_NODE, WRITE_SERVICE, On, Requirement
from rostra.gateway.api.base.route import JSON_ONLY, Route
from rostra.gateway.api.discovery.records import check_record, node_record, service_record
from rostra.gateway.api.kv.key_lists import CHUNK_BYTES, CHUNK_ITEMS
from rostra.gateway.api.kv.transaction_requests import OperationBody, parse_transaction
from rostra.gateway.http.body_limits import BodyLimit
from rostra.gateway.http.encoding import encode_json, indent_json, join_list
from rostra.gateway.http.render import is_pretty
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import Header, HttpError, HttpResponse, StreamedResponse, filtered_if
from rostra.gateway.reads.key_values import key_json
from rostra.gateway.reads.reads import contact_headers

_RESULTS_PLACEHOLDER: Final = b'"results"'
"""Marks where the results go in the envelope of a streamed response."""


class TransactionEndpoint(EndpointGroup):
    """The endpoint for transactions. The response to a read-only transaction also says how fresh the server is."""

    def routes(self) -> Sequence[Route]:
        # These permissions are needed for each write. Results that the token may not read are omitted.
        permissions = (Requirement(Resource.KEY, WRITE, On.BODY_OR_RECORD), WRITE_NODE, WRITE_SERVICE)
        return [
            Route("PUT", "/v1/txn", "Applies several operations atomically.", self.apply, permissions, ("dc", "stale", "consistent"),
                  body=OperationBody, is_list=True, body_limit=lambda limits: BodyLimit(limits.transaction_bytes, "txn_max_req_len"),
                  responses=JSON_ONLY, result_statuses={409: "An operation failed, and nothing was changed."}, version=self._version),
        ]  # fmt: skip

    def _version(self, request: Request) -> object:
        """Only a transaction that does not write has a version."""
        with suppress(RostraError):  # the handler reports it, after the token is checked
            if parse_transaction(request.body).only_reads:
                return self._versions.catalog(request)
        return None

    async def apply(self, request: Request) -> HttpResponse | StreamedResponse:
        options, datacenter = self._options(request), self._remote_datacenter(request)
        transaction, errors, only_reads = parse_transaction(request.body)
        if (errors := errors or find_errors(transaction)) or not transaction.operations:
            return self._response(request, [], errors, datacenter, only_reads=only_reads)
        filter_headers = filtered_if(may_hide_results(request.permissions.caller, transaction))
        if only_reads:
            return await self._read(
                request, self._backends.keys.of(datacenter).read(transaction, options.consistency), datacenter, filter_headers
            )
        try:
            _, result = await self._backends.keys.of(datacenter).transact(transaction, options.consistency)
        except BadRequest as error:
            if error.field != "value":
                raise
            raise HttpError(413, str(error)) from None
        return self._response(request, self._records(result, datacenter), result.errors, datacenter, filter_headers, only_reads=False)

    async def _read(
        self, request: Request, parts: AsyncGenerator[TransactionResult], datacenter: str, filter_headers: Sequence[Header]
    ) -> HttpResponse | StreamedResponse:
        """Serves a read-only transaction. A short response is sent whole, and a long one is streamed while its parts arrive."""
        time_slice = await start_request()
        results: list[bytes] = []
        errors: list[OperationError] = []
        async for part in parts:
            if len(results) >= CHUNK_ITEMS or sum(map(len, results)) >= CHUNK_BYTES:
                envelope = self._response(request, [_RESULTS_PLACEHOLDER], (), datacenter, filter_headers, only_reads=True)
                chunks = self._chunks(results + self._records(part, datacenter), parts, time_slice, datacenter)
                return StreamedResponse(
                    envelope.headers, _in_envelope(envelope.body, chunks, pretty=is_pretty(request, self._settings)), is_finite=True
                )
            results += self._records(part, datacenter)
            errors += part.errors
        return self._response(request, results, errors, datacenter, filter_headers, only_reads=True)

    async def _chunks(
        self, first: list[bytes], parts: AsyncGenerator[TransactionResult], time_slice: TimeSlice, datacenter: str
    ) -> AsyncGenerator[list[bytes]]:
        async with aclosing(parts):
            yield first
            async for part in parts:
                if time_slice.is_over():
                    await time_slice.next()
                if part.results:
                    yield self._records(part, datacenter)

    def _records(self, result: TransactionResult, datacenter: str) -> list[bytes]:
        return [_record(record, datacenter or self._settings.datacenter) for record in result.results]

    def _response(
        self,
        request: Request,
        results: Sequence[bytes],
        errors: Sequence[OperationError],
        datacenter: str,
        filter_headers: Sequence[Header] = (),
        *,
        only_reads: bool,
    ) -> HttpResponse:
        body = b'{"Results":%b,"Errors":%b' % ((b"null", _errors(errors)) if errors else (join_list(results), b"null"))
        if not only_reads:
            return self._encoded(request, body + b"}", filter_headers, status=409 if errors else 200)
        contact = self._backends.reader.contact if not datacenter else Contact(known_leader=True)
        body += b',"Index":0,"LastContact":%d,"KnownLeader":%b,"ConsistencyLevel":""}' % (
            contact.last_contact_ms * 10**6,
            b"true" if contact.known_leader else b"false",
        )
        return self._encoded(request, body, (*filter_headers, *contact_headers(0, contact)[1:]), status=409 if errors else 200)


async def _in_envelope(envelope: bytes, chunks: AsyncGenerator[list[bytes]], *, pretty: bool) -> AsyncIterator[bytes]:
    """Yields the response body ``envelope``, with the results in place of ``_RESULTS_PLACEHOLDER``."""
    start, _, end = envelope.partition(_RESULTS_PLACEHOLDER)
    async with aclosing(chunks):
        async for chunk in chunks:
            yield start + (indent_json(b"[%b]" % join_list(chunk)).strip(b"[] \n") if pretty else b",".join(chunk))
            start = b",\n        " if pretty else b","
    yield end


def _record(record: KeyValue | Node | Service | Check, datacenter: str) -> bytes:
    """Encodes one result. Empty tag lists are null here, unlike in other responses."""
    match record:
        case KeyValue():
            return b'{"KV":%b}' % key_json(record)
        case Node():
            return b'{"Node":%b}' % encode_json(node_record(record, datacenter))
        case Service():
            shown = msgspec.structs.replace(service_record(record), tags=record.tags or None)
            return b'{"Service":%b}' % encode_json(shown)
        case Check():
            found = msgspec.structs.replace(check_record(record), service_tags=record.service_tags or None)
            return b'{"Check":%b}' % encode_json(found)


def _errors(errors: Sequence[OperationError]) -> bytes:
    return encode_json([{"OpIndex": error.operation, "What": error.message} for error in errors])
