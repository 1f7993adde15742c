"""Builds and runs the local role: this node's services and checks, their sync to the catalog, user events, and the gRPC services for
them."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct
from msgspec.structs import replace

from rostra.common.files.write_behind import WriteBehindQueue
from rostra.common.hints import CHECKS, EVENTS
from rostra.common.model.catalog import Node, Service
from rostra.common.model.lag import Lag
from rostra.common.net.client_tls import OwnTls
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.system import boot_id
from rostra.errors import BadRequest, RostraError
from rostra.local.changes import NotStored
from rostra.local.checks.stored_results import StoredResults
from rostra.local.control_servicer import Agent
from rostra.local.core import CHECK_OUTPUT_MAX_SIZE, Definitions, LocalState
from rostra.local.credentials import OwnTokens
from rostra.local.definitions import definitions_from
from rostra.local.driver import LocalDriver
from rostra.local.event_servicer import EventServicer
from rostra.local.events import EventLog, Gossip
from rostra.local.orders import MaintenanceOrders
from rostra.local.servicer import AgentServicer
from rostra.local.storage import LocalStore
from rostra.local.tags.file import TagFile
from rostra.local.tokens.gone import GoneTokens
from rostra.local.tokens.replaced import ReplacedTokenWriter
from rostra.local.tokens.uses import TokenUseReports
from rostra.local.ttl_states import TtlStates
from rostra.local.watched_writer import WatchedWriter
from rostra.views.access.callers import Callers
from rostra.views.reader import Reader, Writer
lazy from rostra.local.sources.feed import Feed

if TYPE_CHECKING:
    from rostra.local.sources.feed import Source


class LocalSettings(Struct, frozen=True):
    """The configuration of the local role.

    ``directory`` has the stored registrations; with None, nothing is stored. ``services`` and ``checks`` come from configuration files, and
    may be scripts if either script setting is on. Script checks that are registered through the API need ``enable_script_checks``.
    ``is_moving`` means that the node is being migrated from Consul, so its restarts must invalidate no session. ``sources``, such as
    Docker, define further services.
    """

    directory: Path | None = None
    services: Sequence[Mapping[str, Any]] = ()
    checks: Sequence[Mapping[str, Any]] = ()
    enable_script_checks: bool = False
    enable_local_script_checks: bool = False
    check_update_interval_s: float = 300.0
    check_output_max_size: int = CHECK_OUTPUT_MAX_SIZE
    discard_check_output: bool = False
    tls_for_checks: OwnTls | None = None
    is_moving: bool = False
    sources: Sequence[Source] = ()


class LocalRole:
    """This node's services and checks, and the user events that reached it."""

    name = "local"

    def __init__(
        self,
        node: Node,
        own: Sequence[Service],
        settings: LocalSettings,
        reader: Reader,
        writer: Writer,
        agent: Agent,
        gossip: Gossip,
        servers: MaintenanceClient,
        acl: AccessClient,
        rng: random.Random,
        tokens: OwnTokens | None = None,
        callers: Callers | None = None,
        population: Callable[[], int] = lambda: 0,
        has_left: Callable[[], bool] = lambda: False,
        count_change: Callable[..., None] = lambda *subjects: None,
        before_sync: Callable[[], Awaitable[None]] | None = None,
        before_repair: Callable[[], Awaitable[None]] | None = None,
        before_write: Callable[[], None] = lambda: None,
    ) -> None:
        """``own`` are the built-in services. ``tokens`` are the agent's own tokens, and the ``Callers`` object resolves the token of a
        request; both are None if access control is off. ``population`` returns the number of agents, or 0 if it is unknown. ``has_left``
        returns whether the node has left the cluster. ``count_change`` is that of the role's ``Hint``. ``before_sync`` is awaited before
        the first sync with the catalog, and ``before_repair`` whenever a full comparison finds differences. ``before_write`` is as for
        ``LocalStore``."""
        self._has_left = has_left
        self._settings = settings
        state = LocalState(
            node,
            own=own,
            output_max_size=settings.check_output_max_size,
            discard_output=settings.discard_check_output,
            on_service_change=count_change,
            on_check_change=lambda check: count_change(CHECKS, check.service_id, check.service_name),
        )
        self.state = state
        self._writes = WriteBehindQueue()
        schedule_write = self._writes.schedule
        if callers is not None:
            writer = WatchedWriter(writer, callers, self.permissions_changed)
        self._driver = LocalDriver(
            state=state,
            store=LocalStore(settings.directory, before_write),
            ttl_states=TtlStates(settings.directory / "ttl" if settings.directory is not None else None, schedule=schedule_write),
            results=StoredResults(settings.directory / "results" if settings.directory is not None else None, boot_id(), schedule_write),
            tag_file=TagFile(settings.directory, schedule_write),
            writes=self._writes,
            reader=reader,
            population=population,
            before_sync=before_sync,
            before_repair=before_repair,
            has_left=has_left,
            writer=ReplacedTokenWriter(writer, tokens) if tokens is not None else writer,
            rng=rng,
            check_update_interval_s=settings.check_update_interval_s,
            tokens=tokens,
            tls_for_checks=settings.tls_for_checks,
        )
        self._feeds = [Feed(source, self._driver) for source in settings.sources]
        """One for each source. It runs the source and registers the services that it finds."""
        self._gone_tokens = GoneTokens(state, tokens, callers, acl) if callers is not None else None
        """Reports in ``rostra status`` if a token in use no longer exists."""
        self._orders = MaintenanceOrders(self._driver, servers, tokens)
        """Executes the maintenance requests that were made for this node through other agents."""
        self._token_uses = TokenUseReports(state, tokens, acl)
        self._events = EventLog(state, gossip, self._orders.on_announcement, self._token_uses.on_notice, lambda: count_change(EVENTS))
        self.event_servicer = EventServicer(self._events, callers)
        self.servicer = AgentServicer(self._driver, agent, tokens, callers, with_scripts=settings.enable_script_checks)

    @property
    def ready(self) -> bool:
        """Whether the first complete sync with the catalog has finished."""
        return self._driver.synced

    async def start(self) -> None:
        """Loads the configured definitions and the stored registrations. A definition replaces a registration with the same ID."""
        settings = self._settings
        try:
            self._driver.load(self._definitions(settings), with_scripts=settings.enable_script_checks, is_moving=settings.is_moving)
        except BadRequest as error:
            raise RostraError(f"invalid service or check in the configuration: {error}") from None

    async def reload(
        self, services: Sequence[Mapping[str, Any]], checks: Sequence[Mapping[str, Any]], *, discard_check_output: bool
    ) -> None:
        """Replaces the definitions. If one of them is invalid, raises ``RostraError`` and changes nothing."""
        settings = replace(self._settings, services=services, checks=checks, discard_check_output=discard_check_output)
        definitions = self._definitions(settings)
        with suppress(NotStored):  # the next start reads the same definitions
            await self._driver.change(lambda state, now: state.define(definitions, now))
        self._driver.state.discard_output = discard_check_output
        self._settings = settings
        for feed in self._feeds:
            feed.files_changed()

    def update_node(self, node: Node) -> None:
        self._driver.update_node(node)

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._driver.run(), name="local: driver")
            group.create_task(self._events.run(), name="local: events")
            group.create_task(self._orders.run(), name="local: orders")
            group.create_task(self._token_uses.run(), name="local: tokens in use")
            if self._gone_tokens is not None:
                group.create_task(self._gone_tokens.run(), name="local: deleted tokens")
            for feed in self._feeds:
                group.create_task(feed.run(), name="local: source")

    async def stop(self) -> None:
        """Waits for the write in progress and closes the files."""
        self._driver.close(has_left=self._has_left())
        await self._writes.finish()

    def permissions_changed(self) -> None:
        """Sends what the catalog has refused again. Call it when tokens of the agent have changed. The role itself notices when the
        permissions of a token change."""
        self._driver.permissions_changed()

    def lag(self) -> Lag | None:
        """Returns since when the oldest change of this node has waited for the catalog, or None if none waits."""
        return self._driver.lag()

    def has_unsent_failure(self) -> bool:
        """Whether a failed check or a deregistration waits for the catalog, so that a dead instance may still be in DNS."""
        return self._driver.has_unsent_failure()

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        driver = self._driver
        services, checks = driver.state.count()
        numbers = {"services": services, "checks": checks, "checks_running": driver.running_checks, "refused": driver.refused_entries}
        return {"agent": {name: str(number) for name, number in numbers.items()}}

    @staticmethod
    def _definitions(settings: LocalSettings) -> Definitions:
        with_scripts = settings.enable_script_checks or settings.enable_local_script_checks
        return definitions_from(settings.services, settings.checks, with_scripts=with_scripts)
