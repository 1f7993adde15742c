"""The route along which requests are forwarded over a link.

A link lets this cluster read another one, its provider, as if that were a datacenter with the link's name. ``LinkRoute`` extends
``DatacenterRoute``, which chooses the server. It translates between the link's name and the provider's own datacenter name, and fails fast
when the link is down or revoked.

Each server sends periodic *reports* to the provider, which renew the link's certificate and reveal a revocation (the state ``REFUSED``).
The link's *generation* changes with its certificate and trusted CAs. ``member`` is the link's name at the provider, and ``datacenter`` the
provider's own name.

Query results and page keys get the link's name; otherwise SRV targets could name the reader's nodes.
"""

import asyncio
import contextlib
import random
import re
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Any, Final, Protocol

import msgspec
from grpc import aio

from rostra.catalog.federation.datacenter_route import LIMITS, OPEN_TIMEOUT_S, UNUSED_S, DatacenterRoute
from rostra.common.access.modes import AccessMode
from rostra.common.loop.until_first_ends import run_until_first_ends
from rostra.common.model.identity import Identity
from rostra.common.model.links import LinkState, printable
from rostra.common.model.servers import Datacenter, DatacenterHealth
from rostra.errors import BadRequest, NoPath, RostraError, Unavailable, Unsupported
from rostra.v1.catalog_stream_pb2 import WatchResponse
from rostra.v1.queries_pb2 import ExecuteQueryRequest, ExecuteQueryResponse
from rostra.views.failover.connection import Connection
from rostra.views.failover.core import Demand, Reason

_DATACENTER_SELECTOR: Final = re.compile(r'(?:^|[\s(])(?:Node\.|Node\["|"/|"/Node/)?Datacenter\b')
_QUERY_PAGE_KEY: Final = msgspec.json.Decoder(tuple[str, tuple[str, str, str]])


class OutgoingLink(Protocol):
    """What a route needs of ``rostra.catalog.links.outgoing.OutgoingLink``."""

    name: str
    id: str
    member: str
    datacenter: str
    state: LinkState
    error: str

    @property
    def servers(self) -> Sequence[str]: ...

    @property
    def generation(self) -> int: ...

    @property
    def has_certificate(self) -> bool: ...

    def connect(self, address: str) -> aio.Channel: ...

    def report_soon(self) -> None: ...


class LinkRoute(DatacenterRoute):
    """The route of one link, for as long as its certificate is unchanged.

    ``connect`` returns channels that authorize and filter the calls. ``on_change`` is called when the route goes up or down.
    """

    def __init__(
        self,
        identity: Identity,
        link: OutgoingLink,
        connect: Callable[[str], aio.Channel],
        rng: random.Random,
        on_change: Callable[[], None],
    ) -> None:
        super().__init__(identity, link.name, connect, rng)
        self.link = link
        self.is_kept = True
        self._generation = link.generation
        self._is_refused = link.state is LinkState.REFUSED
        self._on_change = on_change
        self._was_up = False
        self._retired = asyncio.Event()
        self._driver.stream_errors = Exception  # another cluster must not be able to stop this server

    def can_serve(self, link: OutgoingLink) -> bool:
        """Whether the open connections may still be used for this link."""
        return (link, link.generation, link.state is LinkState.REFUSED) == (self.link, self._generation, self._is_refused)

    def update_servers(self) -> None:
        if self.link.has_certificate and not self._is_refused:
            with contextlib.suppress(RostraError):  # the route shows as down
                self.set_servers(self.link.servers)

    def retire(self) -> None:
        """Refuses new calls, and makes ``run`` abort the open ones."""
        self.is_closed = True
        self._retired.set()

    def describe(self) -> Datacenter:
        """Returns the link as an entry in the list of datacenters. Omits the provider's addresses, because that list needs no token."""
        state = LinkState.REFUSED if self._is_refused else LinkState.UP if self.health().is_up else LinkState.DOWN
        return Datacenter(self.link.name, link_id=self.link.id, link_state=state.value)

    def health(self) -> DatacenterHealth:
        if self._is_refused:
            return DatacenterHealth(f"refused by the provider: {self.link.error}")
        if self.link.error and not self._upstreams:
            return DatacenterHealth(self.link.error)
        health = super().health()
        return health if health.is_up else DatacenterHealth(printable(health.error))

    def require_up(self) -> None:
        """Raises ``NoPath`` if a call could only time out."""
        if self._is_refused:
            raise NoPath.of_link(self.link.name, "was refused by its provider")
        if not self._supported_servers() or self._is_unreachable():
            raise NoPath.of_link(self.link.name, "is down")

    async def wait_until_open(self) -> None:
        if not self._is_refused:
            await super().wait_until_open()

    @contextlib.asynccontextmanager
    async def choose_server(self) -> AsyncGenerator[tuple[Connection, aio.Channel]]:
        async with super().choose_server() as found:
            self.require_up()
            yield found

    async def run(self) -> None:
        await run_until_first_ends(link_route=super().run(), link_retired=self._wait_until_retired())

    async def _wait_until_retired(self) -> None:
        await self._retired.wait()

    def translate_request(self, request: Any) -> Any:
        is_renamed = self.link.name != self.link.datacenter.lower()
        if is_renamed and hasattr(request, "options") and _DATACENTER_SELECTOR.search(request.options.filter):
            # The provider would compare the filter with its own name. After this error, a gateway applies the filter locally instead.
            raise Unsupported(f"the provider of link {self.link.name} uses a different datacenter name: remove Datacenter from the filter")
        if not isinstance(request, ExecuteQueryRequest) or not request.after:
            return request
        translated = ExecuteQueryRequest()
        translated.CopyFrom(request)
        translated.after = _rename_in_page_key(request.after, self.link.name, self.link.datacenter)
        if not translated.after:
            raise BadRequest('after must be the "next" value from a page of the same list', field="after")
        return translated

    def translate_response(self, response: Any) -> Any:
        if isinstance(response, ExecuteQueryResponse):
            response.datacenter = self.link.name
            if response.next:
                response.next = _rename_in_page_key(response.next, self.link.datacenter, self.link.name)
                if not response.next:
                    raise Unavailable(f"the provider of link {self.link.name} sent a malformed page key")
        elif isinstance(response, WatchResponse) and response.HasField("hello") and response.hello.access != AccessMode.ON.value:
            # The stream's first message, Hello, carries the provider's ACL mode. An agent must not adopt a weaker one.
            raise Unavailable(f"the provider of link {self.link.name} does not enforce access control")
        return response

    def demand(self, now: float) -> Demand:
        """Describes to ``Failover`` how urgently the route needs a server, and updates the route's up or down state.

        ``Failover`` calls this at each of its steps, so the route needs no timer of its own.
        """
        if self._is_unreachable():
            for address in tuple(self._connections):
                self._leave(address, Reason.SILENT)
        is_up = self.health().is_up
        if not is_up and (self._was_up or self._is_unreachable()):
            self.link.report_soon()
        if is_up != self._was_up:
            self._was_up = is_up
            self._on_change()
        return super().demand(now)

    def _is_unused(self) -> bool:
        """Whether the route has had no recent request. Idle streams do not count as use, because agents never close theirs.

        On a WAN route they do count, because one of them replicates tokens.
        """
        return self._clock() >= self._used_at + UNUSED_S

    def _is_unreachable(self) -> bool:
        """Whether no server has responded for longer than a failover takes."""
        if self._driver.connection is not None:
            return False
        lost_at = self._driver.lost_at
        return self._clock() >= (self._created_at + OPEN_TIMEOUT_S if lost_at is None else lost_at + LIMITS.election_s)


def _rename_in_page_key(page_key: str, old: str, new: str) -> str:
    """Replaces the datacenter in a page key of a prepared query. Returns an empty string if it is not a key of ``old``."""
    try:
        name, (datacenter, *rest) = _QUERY_PAGE_KEY.decode(page_key)
    except msgspec.DecodeError:
        return ""
    return msgspec.json.encode((name, (new, *rest))).decode() if datacenter.lower() == old.lower() else ""
