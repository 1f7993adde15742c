"""Fetches the console's lists from the servers. Each method takes the request of its endpoint, and returns the fields of the JSON.

All reads are stale reads, because the console must also work in a cluster without a leader. Each response states its limitations:
``known_leader`` is false if it may be out of date, and ``hidden`` names the resources that the token may not read completely.

With views, each agent with an open page would hold the whole catalog. The servers therefore compute the lists, and an agent receives only
the displayed rows.
"""

import asyncio
import itertools
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from typing import Final
from urllib.parse import quote

from google.protobuf.message import Message

from rostra.common.model.consistency import Consistency
from rostra.common.model.dns_lookups import DnsLookups
from rostra.common.model.processes import NodeProcess
from rostra.common.role_clients.catalog import ReadOptions
from rostra.common.role_clients.console import ConsoleClient
from rostra.common.role_clients.dns import DnsClient
from rostra.errors import BadRequest, NoPath, RostraError
from rostra.gateway.api.base.messages import Fields, response_fields
from rostra.gateway.api.base.remote_datacenters import no_path, other_datacenter
from rostra.gateway.console import parameters as read
from rostra.gateway.console.dns import dns_outage, dns_service
from rostra.gateway.console.hidden import hidden_from
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpError
from rostra.v1 import console_pb2 as console
from rostra.v1 import dns_pb2

NON_BLOCKING: Final = ReadOptions(Consistency.STALE)
EXPLAIN_S: Final = 1.0
"""How long a list of instances waits for the dns role to explain whether each one is in DNS."""
MAX_EXPLAINED: Final = 50
"""Maximum number of a node's services whose instances are explained. Each needs a view of the service."""


class Lists:
    """The console's lists, one per method. If ``options`` has a ``wait_index``, a method blocks until its list may have changed."""

    def __init__(
        self,
        data: ConsoleClient,
        dns: DnsClient,
        lookups: DnsLookups | None,
        processes: Callable[[], Sequence[NodeProcess]],
        datacenter: str,
    ) -> None:
        self._lookups = lookups
        self._data = data
        self._dns = dns
        self._processes = processes
        self._datacenter = datacenter

    async def services(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        separate = read.separate_maintenance(request.parameters)
        query = console.ListServiceHealthRequest(window=read.window(request.parameters), separate_maintenance=separate)
        return await self._fetch_fields(request, lambda client: client.list_service_health(query, options), service="", node="")

    async def nodes(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        query = console.ListNodeHealthRequest(window=read.window(request.parameters), node=request.parameters.get("node"))
        return await self._fetch_fields(request, lambda client: client.list_node_health(query, options), service="", node=query.node)

    async def instances(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        """Lists the instances of a service or of a node, and whether each is in DNS."""
        service, node, instance = (request.parameters.get(name) for name in ("service", "node", "id"))
        if not service and not node:
            raise HttpError(400, "Bad request: parameter service or node is required")
        query = console.ListInstancesRequest(window=read.window(request.parameters), service=service, node=node, id=instance)
        fields = await self._fetch_fields(request, lambda client: client.list_instances(query, options), service=service, node=node)
        explained = await self._explain(request, service, fields["rows"])
        if explained["dns_answered"] and not fields["known_leader"]:
            explained |= await self._verify(explained["dns_name"], fields["rows"])
        return {**fields, **explained, "dns_lookups": self._lookups is not None}

    async def changes(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        query = read.changes(request.parameters)
        names = {} if query.kind == console.CHANGE_KIND_KEY else {"service": query.service, "node": query.node}
        if query.kind in (console.CHANGE_KIND_UNSPECIFIED, console.CHANGE_KIND_KEY) and not (query.service or query.node):
            names["key"] = ""
        return await self._fetch_fields(request, lambda client: client.list_changes(query, options), **names)

    async def history(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        query = read.history(request.parameters)
        node = query.node if query.id else ""
        return await self._fetch_fields(
            request, lambda client: client.get_service_history(query, options), service=query.service, node=node
        )

    async def impact(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        node = read.required(request.parameters, "node")
        service, service_id = request.parameters.get("service"), request.parameters.get("id")
        return await self._fetch_fields(
            request, lambda client: client.get_node_impact(node, options, service=service, service_id=service_id), service=service, node=""
        )

    async def locks(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        """Lists the locked keys. ``next`` is percent-encoded, because a key may contain any bytes."""
        query = read.locks(request.parameters)
        response = await self._call(request, lambda client: client.list_locks(query, options))
        return {**await _fields(request, response, key="", session=""), "next": quote(response.next)}

    async def find(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        text, limit = read.required(request.parameters, "q"), read.limit(request.parameters, read.MAX_HITS)
        separate = read.separate_maintenance(request.parameters)
        return await self._fetch_fields(
            request, lambda client: client.find(text, limit, options, separate_maintenance=separate), service="", node="", key="", query=""
        )

    async def overview(self, request: Request, options: ReadOptions = NON_BLOCKING) -> Fields:
        """Returns the part of ``/v1/console/now`` that comes from the catalog."""
        separate = read.separate_maintenance(request.parameters)
        return await self._fetch_fields(
            request, lambda client: client.get_overview(options, separate_maintenance=separate), service="", node="", key=""
        )

    async def _fetch_fields(self, request: Request, call: Callable[[ConsoleClient], Awaitable[Message]], **names: str) -> Fields:
        return await _fields(request, await self._call(request, call), **names)

    async def _call[Response](self, request: Request, call: Callable[[ConsoleClient], Awaitable[Response]]) -> Response:
        try:
            return await call(self._data.of(self.remote_datacenter(request)))
        except BadRequest as error:
            where = f"invalid parameter {error.field}: " if error.field else ""
            raise HttpError(400, f"Bad request: {where}{error}") from error
        except NoPath as error:
            raise no_path() from error

    def remote_datacenter(self, request: Request) -> str:
        """Returns the datacenter that the request names, or an empty string if it is this one."""
        return other_datacenter(request.parameters.get("dc"), self._datacenter)

    async def _explain(self, request: Request, service: str, rows: Sequence[Fields]) -> Fields:
        """Adds the field ``dns`` to each row: whether DNS returns the instance, and if not, why. It is None if the dns role does not know
        the instance, or does not respond. Returns the DNS fields for the service as a whole (``dns_answered`` is the number of instances
        that DNS returns), which are empty for a list of several services.

        A gateway has its own dns role, which can explain even while the process with the DNS port is down.
        """
        processes = self._processes()
        state = dns_service(processes)
        if reason := dns_outage(processes):
            for row in rows:
                row["dns"] = {"answered": False, "reason": reason, "detail": ""}
            return {"dns_service": state, "dns_name": "", "dns_ttl_s": 0, "dns_answered": 0}
        query: dict[str, list[tuple[str, str]]] = defaultdict(list)
        for row in rows:
            row["dns"] = None
            query[row["service"]].append((row["node"], row["id"]))
        limited = itertools.islice(query.items(), MAX_EXPLAINED)
        responses = await asyncio.gather(*(self._explanation(*item, self.remote_datacenter(request)) for item in limited))
        found = {(each.instance.node, each.instance.id): each for response in responses for each in response.explanations}
        for row in rows:
            if (each := found.get((row["node"], row["id"]))) is not None:
                row["dns"] = {"answered": each.answered, "reason": each.reason, "detail": each.detail}
        whole = responses[0] if service and responses else dns_pb2.ExplainResponse()
        return {"dns_service": state, "dns_name": whole.name, "dns_ttl_s": whole.ttl_s, "dns_answered": whole.answered}

    async def _verify(self, name: str, rows: Sequence[Fields]) -> Fields:
        """Resolves the name, and corrects the rows if that fails. Without a leader, the catalog may list instances from data that DNS
        considers too stale."""
        if self._lookups is None or not (result := await self._lookups.resolve(name)).is_failure:
            return {}
        for row in rows:
            if row["dns"] is not None and row["dns"]["answered"]:
                row["dns"] = {"answered": False, "reason": "failing", "detail": f"{result.code} ({result.reason})"}
        return {"dns_answered": 0}

    async def _explanation(self, service: str, instances: Sequence[tuple[str, str]], datacenter: str) -> dns_pb2.ExplainResponse:
        """Returns the dns role's explanation for some instances of a service, or an empty one if it does not respond."""
        try:
            async with asyncio.timeout(EXPLAIN_S):
                return await self._dns.explain(service, instances, datacenter=datacenter)
        except RostraError, TimeoutError:
            return dns_pb2.ExplainResponse()


async def _fields(request: Request, response: Message, **names: str) -> Fields:
    """Converts a response to JSON fields, and adds ``hidden``. ``names`` has the resources that the response depends on, each with the one
    name that matters, or an empty string for all names. Only the servers know whether listing keys needs its own permission, so they report
    that."""
    fields = await response_fields(response)
    unlisted = ["key"] if fields.pop("hides_keys", False) else []
    return {**fields, "hidden": sorted({*hidden_from(request, **names), *unlisted})}
