"""The catalog reads of the datacenter that a request names with ``?dc=``."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import msgspec

from rostra.common.views.callers import EVERYBODY
from rostra.errors import NoPath
from rostra.gateway.api.base.remote_datacenters import Datacenters, no_path, other_datacenter
from rostra.gateway.api.discovery.catalog import CatalogReads
from rostra.gateway.http.answer import Answer
from rostra.gateway.http.request import Request
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import Reads
from rostra.gateway.settings import GatewaySettings


class AllDatacenters:
    """The catalog reads of every datacenter. Endpoints are given as methods of ``CatalogReads``: ``CatalogReads.nodes``."""

    def __init__(self, own: CatalogReads, datacenters: Datacenters, settings: GatewaySettings) -> None:
        self._own = own
        self._datacenters = datacenters
        self._settings = settings
        self._others: dict[str, tuple[Reads, CatalogReads]] = {}

    def read(self, prepare: Callable[[CatalogReads, Request], Read | None], request: Request) -> Read | None:
        """The read that ``prepare`` returns for this datacenter; None if the request names another one."""
        return None if self.other(request) else prepare(self._own, request)

    async def handle(self, prepare: Callable[[CatalogReads, Request], Read], request: Request) -> Answer:
        """The answer to the same read in the datacenter that the request names."""
        datacenter = self.other(request)
        reads, catalog = self._reach(datacenter)
        try:
            return await reads.answer(prepare(catalog, await self._limited(request, datacenter)))
        except NoPath as error:
            raise no_path() from error

    async def services(self, request: Request) -> Answer:
        """``/v1/catalog/services``, which may need two reads."""
        datacenter = self.other(request)
        if not datacenter:
            return await self._own.services(request)
        return await self._reach(datacenter)[1].services(await self._limited(request, datacenter))

    async def _limited(self, request: Request, datacenter: str) -> Request:
        """The request with the rights that its token has in another datacenter."""
        if request.rights is EVERYBODY:
            return request
        return request.acting(request.secret, await self._datacenters.reach(datacenter).callers.rights(request.secret))

    def other(self, request: Request) -> str:
        """The datacenter that the request names, or an empty string if it is this one."""
        return other_datacenter(request.parameters.get("dc"), self._settings.datacenter)

    def _reach(self, datacenter: str) -> tuple[Reads, CatalogReads]:
        try:
            views = self._datacenters.reach(datacenter)
        except NoPath as error:
            raise no_path() from error
        found = self._others.get(datacenter)
        if found is None or found[0].reader is not views:
            settings = msgspec.structs.replace(self._settings, datacenter=datacenter, node_name="")
            reads = Reads(views, partial(self._datacenters.coordinates, datacenter), settings)
            found = self._others[datacenter] = (reads, CatalogReads(reads, settings))
        return found
