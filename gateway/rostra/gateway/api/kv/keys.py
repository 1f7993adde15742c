"""``/v1/kv``: https://developer.hashicorp.com/consul/api-docs/kv

Reads that do not block ask the catalog: ``key_gets`` for single keys, ``key_lists`` for lists. Blocking queries use the views, which have
only keys that somebody watches.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from rostra.common.model.keys import KeyOperation
from rostra.common.views.reader import Outcome, Writer
from rostra.errors import BadRequest, Conflict, PermissionDenied
from rostra.gateway.api.base.commands import CommandEndpoint
from rostra.gateway.api.base.remote_datacenters import Datacenters
from rostra.gateway.api.base.upstreams import KeyApi
from rostra.gateway.api.discovery.all_datacenters import AllDatacenters
from rostra.gateway.api.kv import watched
from rostra.gateway.api.kv.key_lists import list_keys
from rostra.gateway.api.kv.key_requests import delete_operation, is_list, put_operation, required_key, with_clean_key
from rostra.gateway.http.answer import Answer, Header, HttpError, StreamedAnswer
from rostra.gateway.http.render import is_pretty, render_encoded
from rostra.gateway.http.request import ReadOptions, Request, check_namespace, check_partition, check_read_parameters, read_options
from rostra.gateway.reads.key_get import KeyGet
from rostra.gateway.reads.read import Read
from rostra.gateway.settings import GatewaySettings


class KeyEndpoints:
    """``get``, ``put`` and ``delete`` are endpoints."""

    def __init__(self, keys: KeyApi, catalog: AllDatacenters, writer: Writer, datacenters: Datacenters, settings: GatewaySettings) -> None:
        self._keys = keys
        self._catalog = catalog
        self._settings = settings
        self.put = _endpoint(put_operation, writer, datacenters, settings)
        self.delete = _endpoint(delete_operation, writer, datacenters, settings)

    def read(self, request: Request) -> KeyGet | Read | None:
        """Prepares the read of a key, or a blocking read, of this datacenter. Returns None for others."""
        options = self._read_options(request)
        if options.index:
            return self._catalog.read(watched.keys, request)
        if is_list(request.parameters) or self._catalog.other(request) or with_clean_key(request):
            return None
        return self._get(request, options)

    async def get(self, request: Request) -> Answer | StreamedAnswer:
        """All reads."""
        options = self._read_options(request)
        if options.index:
            return await self._catalog.handle(watched.keys, request)
        clean = with_clean_key(request)
        if clean is None:
            return await self._ask(request, options)
        try:
            answer = await self._ask(request, options)
        except PermissionDenied:  # a rule for the clean name need not cover the name as written
            return await self._ask(clean, options)
        if isinstance(answer, Answer) and answer.status == 404:
            with suppress(PermissionDenied):
                return await self._ask(clean, options)
        return answer

    async def _ask(self, request: Request, options: ReadOptions) -> Answer | StreamedAnswer:
        """A read that does not block, of exactly the name in the request."""
        datacenter = self._catalog.other(request)
        if is_list(request.parameters):
            return await list_keys(self._keys, request, options.consistency, datacenter, pretty=is_pretty(request, self._settings))
        get = self._get(request, options)
        found = await self._keys.get((get.key,), get.consistency, datacenter)
        return get.answer(found.keys[0], found.contact)

    def _read_options(self, request: Request) -> ReadOptions:
        settings = self._settings
        check_partition(request)
        check_namespace(request)
        return read_options(request.parameters, default_wait_s=settings.default_query_time_s, max_wait_s=settings.max_query_time_s)

    def _get(self, request: Request, options: ReadOptions) -> KeyGet:
        pretty, is_raw = is_pretty(request, self._settings), "raw" in request.parameters
        return KeyGet(required_key(request), options.consistency, is_raw=is_raw, pretty=pretty)


def _endpoint(
    parse: Callable[[Request], KeyOperation], writer: Writer, datacenters: Datacenters, settings: GatewaySettings
) -> CommandEndpoint[KeyOperation]:
    """A write. The answer is ``true`` with the index of the write, or ``false`` with the reason."""

    def read(request: Request) -> tuple[KeyOperation, str]:
        check_partition(request)
        check_namespace(request)
        check_read_parameters(request)
        return parse(request), request.parameters.get("dc")

    def answer(request: Request, operation: KeyOperation, outcome: Outcome) -> Answer:
        headers: list[Header]
        match outcome:
            case int():
                headers, body = [(b"X-Consul-Index", b"%d" % outcome)], b"true"
            case Conflict():
                headers, body = [(b"X-Rostra-Reason", header_text(str(outcome)))], b"false"
                if outcome.retry_after_s:
                    headers.append((b"X-Rostra-Lock-Delay", b"%.1f" % outcome.retry_after_s))
            case BadRequest():  # such as an unknown session; Consul's status
                raise HttpError(500, str(outcome)) from outcome
            case _:
                raise outcome
        return render_encoded(request, body, settings, headers=headers)

    return CommandEndpoint(read, answer, writer, datacenters, settings.datacenter)


def header_text(text: str) -> bytes:
    """Text for the value of a header. The name of a key may contain anything, so other characters than printable ASCII become question
    marks."""
    return bytes(each if 32 <= each < 127 else ord("?") for each in text.encode("ascii", "replace"))
