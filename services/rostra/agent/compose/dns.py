"""Builds the DNS service. A gateway's process also gets a DNS service without ports, for DNS over gRPC and HTTPS.

Needs:  the views of a catalog; gossip, if available, for ``nearest_first``.
Ports:  ``ports.dns`` (8600, UDP and TCP) and ``ports.dns_tls``.
Offers: DnsService.
"""

import json
import os
from collections.abc import Callable

from msgspec.structs import asdict, replace

from rostra.agent.compose.views import Views
from rostra.agent.context import ProcessContext, Service, socket_ownership
from rostra.agent.parent import PRELOADING, WORKER_VARIABLE
from rostra.agent.tls.contexts import server_context
from rostra.agent.upstream.datacenters import LimitedDatacenters
from rostra.common.net.listening import UNIX
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.caller import TOKEN
from rostra.common.rpc.handlers import Handlers
from rostra.config.effective import as_debug_config
from rostra.dns.absent_names import AbsentNames
from rostra.dns.core.settings import DnsSettings
from rostra.dns.distances import NodeDistances
from rostra.dns.explainer import Readers
from rostra.dns.first_lookups import FirstLookups
from rostra.dns.query_runner import QueryRunner
from rostra.dns.role import DnsRole
from rostra.errors import ConfigError
from rostra.v1.dns_pb2_grpc import add_DnsServiceServicer_to_server
from rostra.views.access.callers import EVERYBODY, TokenPermissions
from rostra.views.access.limited_reader import LimitedReader
from rostra.views.hub import Hub
from rostra.views.preloader import Preloader
lazy from rostra.agent.workers import DnsWorkers


def build(process: ProcessContext, members: GossipClient, views: Views) -> Dns:
    hub, token, has_acl = views.hub, process.dns_token, process.tokens is not None
    settings = _settings(process)

    def permissions() -> TokenPermissions | None:
        return hub.callers.cached_permissions(token()) if has_acl else EVERYBODY

    role = DnsRole(
        LimitedReader(hub, hub.callers, token) if has_acl else hub,
        settings,
        source=process.rng,
        datacenters=LimitedDatacenters(views.datacenters, token) if has_acl else views.datacenters,
        distances=NodeDistances(process.identity.name, members),
        for_callers=Readers(LimitedReader(hub, hub.callers, TOKEN.get), LimitedDatacenters(views.datacenters, TOKEN.get)),
        queries=QueryRunner(views.queries, process.identity.name, token, views.catalog_version, permissions),
        ports=process.ports("dns"),
        knows_token=lambda: permissions() is not None,
        first_lookups=FirstLookups(hub) if _preloads(process) else None,
        absent_names=AbsentNames(hub, permissions, views.catalog_version) if _preloads(process) else None,
    )
    process.reloader.register(lambda new: replace(settings, **asdict(new.dns)), prepare=role.prepare)
    handlers = Handlers()
    handlers.add(add_DnsServiceServicer_to_server, role.servicer)
    has_workers = settings.workers > 1 and any(not address.startswith(UNIX) for address in settings.addresses)
    workers = _build_workers(process) if has_workers else None
    preloader = _build_preloader(process, hub, permissions) if _preloads(process) else None
    return Dns(role=role, parts=tuple(filter(None, (role, workers, preloader))), handlers=handlers, preloader=preloader)


class Dns(Service[DnsRole], frozen=True, kw_only=True):
    preloader: Preloader | None
    """Loads the views of all names in advance. None unless ``_preloads`` is true."""


def _preloads(process: ProcessContext) -> bool:
    """Whether DNS preloads all names: on a server whose catalog is in another process, so that DNS keeps working without it.

    A worker does the same as its parent.
    """
    if WORKER_VARIABLE in os.environ:
        return os.environ[WORKER_VARIABLE] == PRELOADING
    wiring = process.wiring
    return process.identity.server and wiring.is_here("dns") and not wiring.is_here("catalog")


def _build_preloader(process: ProcessContext, hub: Hub, permissions: Callable[[], TokenPermissions | None]) -> Preloader:
    # Without stale reads, each lookup needs the catalog anyway.
    return Preloader(hub, permissions, is_useful=lambda: process.reloader.loaded.settings.dns.allow_stale)


def _settings(process: ProcessContext) -> DnsSettings:
    settings, ports, https = process.settings, process.settings.ports, process.wiring.certificates.https
    return DnsSettings(
        **asdict(settings.dns),
        addresses=settings.addresses.dns if process.wiring.is_here("dns") and ports.dns > 0 else (),
        port=ports.dns,
        is_port_optional="dns" in ports.unasked and settings.dns.workers == 1,
        unix_sockets=socket_ownership(settings),
        tls=server_context(https, protocols=("dot",), ask_clients=False) if https is not None and ports.dns_tls > 0 else None,
        tls_port=ports.dns_tls,
        datacenter=process.identity.datacenter,
    )


def _build_workers(process: ProcessContext) -> DnsWorkers:
    if process.directory is None:
        raise ConfigError(["dns_config.workers: more than one worker requires -data-dir, which contains the gossip and catalog sockets"])
    upstreams = []
    for name in ("gossip", "catalog"):
        addresses = [f"unix:{process.path}/{name}.sock"] if process.wiring.is_here(name) else process.wiring.addresses(name)
        if addresses:
            upstreams.append(f"-{name}={','.join(addresses)}")
    workers = DnsWorkers(
        process.settings.dns.workers - 1,
        process.identity,
        process.directory.path,
        upstreams,
        process.rng,
        preloads=_preloads(process),
        parent=process.directory.name("dns"),
    )

    def configure(_: object = None) -> None:
        workers.configure(json.loads(as_debug_config(process.reloader.loaded)), process.dns_token())

    configure()
    process.reloader.register(lambda new: new.dns, apply=configure, always=True)  # workers also reload the log level and certificates
    process.wiring.certificates.when_changed.append(configure)  # a certificate renewal does not cause a reload
    if process.tokens is not None:
        process.tokens.listen(configure)
    return workers
