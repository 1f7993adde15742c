"""Builds the local service, which manages this node's services, runs their health checks, and runs the configured watches. The *hint* is a
counter of changes to the services, checks and events, which lets a gateway detect them without a call.

Needs:  the views of a catalog; gossip, for user events.
Ports:  none.
Offers: AgentService and EventService.
"""

import os
from collections.abc import Callable, Iterator
from functools import partial

from msgspec.structs import asdict

from rostra.agent.compose.views import Views
from rostra.agent.context import ProcessContext, Service
from rostra.agent.control import Control
from rostra.agent.node.own import OwnProcess
from rostra.agent.node.sole_roles import wait_for_successor, wait_while_replaced
from rostra.agent.tls.contexts import AgentTls
from rostra.common.files.shared_directory import is_inside_consul_directory
from rostra.common.model.servers import consul_service
from rostra.common.role_clients.access import AccessClient
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.role_clients.maintenance import MaintenanceClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.local.credentials import CredentialRules
from rostra.local.role import LocalRole, LocalSettings
from rostra.local.watches.runner import Watches
from rostra.v1.agent_pb2_grpc import add_AgentServiceServicer_to_server
from rostra.v1.event_pb2_grpc import add_EventServiceServicer_to_server
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.reader import Reader
lazy from rostra.agent.first_start import wait_until_writable
lazy from rostra.agent.watch_gateway import WatchGateway
lazy from rostra.common.kubernetes.api import Api
lazy from rostra.common.role_clients.console import ConsoleClient
lazy from rostra.gateway.role import GatewayRole
lazy from rostra.local.checks.dialing import Dialer
lazy from rostra.local.checks.docker_engine import DockerEngine
lazy from rostra.local.external.core import ExternalState
lazy from rostra.local.external.driver import ExternalDriver, RunnerSettings
lazy from rostra.local.sources.container_clashes import Clashes
lazy from rostra.local.sources.container_endpoints import Rules
lazy from rostra.local.sources.containers import Containers
lazy from rostra.local.sources.feed import Source
lazy from rostra.local.sources.pods import Pods


def build(process: ProcessContext, members: GossipClient, views: Views, control: Control) -> Service[LocalRole]:
    settings, hub = process.settings, views.hub
    reader = LimitedReader(hub, hub.callers, TOKEN.get) if settings.acl.enabled else hub
    hint = process.own_hint("local")
    role = LocalRole(
        node=process.node_record(settings),
        own=[consul_service(settings.ports.server)] if process.identity.server else [],
        settings=_settings(process, list(_build_sources(process, views, reader))),
        reader=reader,
        writer=hub.writer,
        agent=control,
        gossip=members,
        servers=MaintenanceClient(views.servers),
        acl=AccessClient(views.servers),
        rng=process.rng,
        tokens=process.tokens,
        callers=hub.callers,
        population=views.upstreams.population,
        has_left=lambda: control.is_leaving,
        count_change=hint.count_change,
        before_sync=partial(wait_until_writable, process, hub) if process.identity.server else None,
        before_repair=None if process.wiring.is_here("gossip") else partial(_wait_for_own_turn, process, control.node.own, views),
        before_write=partial(_claim_generation, control.node.own),
    )
    control.node.own.has_unsent_failure = role.has_unsent_failure
    hub.callers.listen(hint.count_change)  # the lists are filtered by token, so changed permissions change them
    if process.tokens is not None:
        process.tokens.listen(role.permissions_changed)
        process.tokens.listen(hint.count_change)
    process.reloader.register(process.node_record, apply=role.update_node)
    process.reloader.register(
        lambda new: new.discovery,
        commit=lambda new: role.reload(new.services, new.checks, discard_check_output=new.discard_check_output),
        always=True,  # the definitions in files replace changes that were made over the API
    )
    handlers = Handlers()
    handlers.add(add_AgentServiceServicer_to_server, role.servicer)
    handlers.add(add_EventServiceServicer_to_server, role.event_servicer)
    return Service(role=role, parts=(hint, role), handlers=handlers, measures={"unsynced": role.lag}, hint=hint)


def build_watches(
    process: ProcessContext, views: Views, gateway: Service[GatewayRole] | None, build_http: Callable[[], GatewayRole]
) -> Service[Watches]:
    """Builds the watches, which query the HTTP API. Without a ``gateway`` in this process, the first query calls ``build_http``."""
    if gateway is not None:
        watches, helpers = Watches(process.settings.watches, gateway.role.connect), []
    else:
        private = WatchGateway(build_http, None if views.datacenters in views.parts else views.datacenters)
        watches, helpers = Watches(process.settings.watches, private.connect), [private]
    process.reloader.register(lambda new: new.watches, apply=watches.reload, always=True)
    return Service(role=watches, parts=(*helpers, watches))


async def _wait_for_own_turn(process: ProcessContext, own: OwnProcess, views: Views) -> None:
    """Blocks while the node's entries in the catalog may belong to another local process."""
    if "local" in own.stores:
        await wait_for_successor(own.stores["local"])
    await wait_while_replaced(process.wiring.channel("gossip"), own.describe(), own.stores, lambda: views.hub.health.is_on_fallback)


def _claim_generation(own: OwnProcess) -> None:
    if "local" in own.stores:
        own.stores["local"].claim()


def _settings(process: ProcessContext, sources: list[Source]) -> LocalSettings:
    discovery, tls = process.settings.discovery, process.settings.tls
    certificate = process.wiring.certificates.internal_rpc or process.wiring.certificates.https
    return LocalSettings(
        **asdict(discovery),
        directory=process.path / "local" if process.path is not None else None,
        # True on a node that is migrating from Consul.
        is_moving=process.path is not None and is_inside_consul_directory(process.path),
        tls_for_checks=AgentTls(certificate, tls.server_name) if tls.for_checks and certificate is not None else None,
        sources=sources,
    )


def _build_sources(process: ProcessContext, views: Views, reader: Reader) -> Iterator[Source]:
    """Yields the enabled sources of additional services and checks: pods, containers and external checks."""
    identity, hub, credentials = process.identity, views.hub, CredentialRules(process.tokens)

    def token_or_default(token: str) -> Callable[[], str]:
        return lambda: credentials.for_registration(token, is_defined=True).secrets[0]

    if (kubernetes := process.settings.kubernetes).enabled:
        yield Pods(Api(kubernetes.kubeconfig), kubernetes.node or identity.name, kubernetes.token, process.rng)
    if (containers := process.settings.containers).enabled:
        rules = Rules(identity.name, identity.address, containers.all, containers.network, containers.meta_variables)
        yield Containers(DockerEngine(os.environ, Dialer()), rules, containers.token, Clashes(reader, token_or_default(containers.token)))
    if (external := process.settings.external_checks).enabled:
        discovery = process.settings.discovery
        state = ExternalState(discovery.check_update_interval_s, discovery.check_output_max_size)
        state.discard_output = discovery.discard_check_output
        process.reloader.register(lambda new: new.discovery.discard_check_output, apply=partial(setattr, state, "discard_output"))
        runner = RunnerSettings(
            node=identity.name, group=external.group, allow=external.allow, token=token_or_default(external.token), own_token=external.token
        )
        limited = LimitedReader(hub, hub.callers, TOKEN.get)  # its token applies even if this agent has no acl block
        yield ExternalDriver(runner, state, limited, hub.writer, ConsoleClient(views.servers), process.rng)
