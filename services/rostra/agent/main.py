"""Runs ``rostra agent`` and ``rostra ROLE``: loads the configuration, identifies the node, builds the services, runs and stops them.

Exit codes: 0 after a normal stop or leave; 1 after any error, with one line on standard error that names the cause. A *part* is anything
that the process starts, runs and stops. The *service manager* is systemd, if it started the process. A *replica* is a DNS or gateway
process that belongs to no node.
"""
# ruff: noqa: E402 - some settings must come before the imports

import os

from rostra.common.environment import IMAGE_VARIABLE, hide_prometheus_directory, initial_environment, set_own_variable
from rostra.common.first_use import import_with_lazy, pin_version
from rostra.common.system import disable_grpc_fork_handlers

# Must be set before the import of grpc: its C core would print errors that rostra reports itself, in one line.
set_own_variable("GRPC_VERBOSITY", "NONE")
# The default resolver, c-ares, merges lines of /etc/hosts that share an alias, and can return the address of another host.
set_own_variable("GRPC_DNS_RESOLVER", "native")
disable_grpc_fork_handlers()
hide_prometheus_directory()
# The rest of this library is an HTTP server and client, which take 3 MB.
import_with_lazy("prometheus_client", "prometheus_client", "prometheus_client.exposition")
# The implementation of messages in Python takes 1 MB, and the one in C does not use it.
import_with_lazy("google.protobuf.descriptor_pool", "google.protobuf.internal")
import_with_lazy("google.protobuf.internal.builder", "google.protobuf.internal")

import asyncio
import contextlib
import logging
import socket
import sys
import traceback
import uuid
from collections.abc import Awaitable, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import uvloop

import rostra.views.metrics  # noqa: F401 - every process exports these metrics, even without views
from rostra.agent.banner import banner, dev_role_banner
from rostra.agent.compose.composition import Composition, compose
from rostra.agent.compose.node import build_checks, build_vitals, external_log
from rostra.agent.context import ProcessContext, combine
from rostra.agent.directory import DataDirectory
from rostra.agent.node.waiting_port import WaitingPort
from rostra.agent.parent import WORKER_VARIABLE, exit_with_parent
from rostra.agent.process import EXIT_FAILED, EXIT_OK, STOP_LIMIT_S, Process, Role
from rostra.agent.reloading import Reloader
from rostra.agent.signals import SignalHandlers, hold_signals, ignore_signals
from rostra.agent.supervision import ServiceManager, SupervisionPart
from rostra.agent.tls.certificates import ProcessCertificates
from rostra.agent.tls.connector import CertificateNames
from rostra.agent.tls.credentials import restrict_grpc
from rostra.agent.tls.expiry_watch import ExpiryWatch
from rostra.agent.tls.own_name import require_own_name
from rostra.agent.tokens import AgentTokens
from rostra.agent.wiring import Wiring
from rostra.common import taken_ports
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.shared_directory import is_inside_consul_directory
from rostra.common.loop.wake_ups import take_all_wake_ups
from rostra.common.model.identity import Identity
from rostra.common.net.name_lookup import use_name_lookup
from rostra.common.process_limits import set_agent_limits, shared_opener
from rostra.common.telemetry import logs, troubles
from rostra.common.telemetry.log_queue import QUEUE
from rostra.common.tracing.export import exporting
from rostra.config import Loaded, load
from rostra.config.flags import requests_help
from rostra.config.layouts.shared import LOCAL_IN_GATEWAY
from rostra.config.load import source_files
from rostra.config.settings import Logs, Settings
from rostra.errors import ConfigError, RostraError
lazy from rostra.agent.admission.startup import ensure_admitted
lazy from rostra.agent.consul.take_over import take_over
lazy from rostra.agent.file_watch import FileWatch, Stamps, certificate_files, stamps_of
lazy from rostra.agent.layout.dev_directory import open_dev_directory
lazy from rostra.agent.layout.identity import NodeIdentity
lazy from rostra.agent.replica.directory import temporary_directory
lazy from rostra.agent.sandbox import report_sandbox
lazy from rostra.agent.syslog import add_syslog
lazy from rostra.common.listener.failed_handshakes import logging_failed_handshakes
lazy from rostra.config.help import help_text

log = logging.getLogger("rostra.agent")


def main(argv: Sequence[str], role: str | None) -> int:
    """Runs the process until a signal, ``rostra leave`` or a failure stops it. Returns the exit code."""
    if requests_help(argv):
        print(help_text(role))
        return EXIT_OK
    with logs.non_blocking_log():
        try:
            return _run(argv, role)
        except Exception:
            traceback.print_exc()  # through the queue, so that a full pipe does not keep a failed process alive
            return EXIT_FAILED


def _run(argv: Sequence[str], role: str | None) -> int:
    hold_signals()
    pin_version()
    set_agent_limits()
    manager = ServiceManager.from_environment(os.environ)
    manager.start_startup_thread()
    try:
        exit_with_parent()
        agent = _Agent(argv, role, manager)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner, ExitStack() as files:
            take_all_wake_ups(runner.get_loop())
            use_name_lookup(runner.get_loop())
            code = runner.run(agent.run(files))
        return code if agent.restart_flags is None else _restart([*agent.restart_flags, *argv], role, manager)
    except ConfigError as error:
        # rostra-roles.target starts all six roles, so an unneeded local process must not count as a failure
        if manager.is_present and any(each.endswith(LOCAL_IN_GATEWAY) for each in error.problems):
            print(f"rostra: {LOCAL_IN_GATEWAY}", file=sys.stderr)
            manager.unneeded(LOCAL_IN_GATEWAY)
            return EXIT_OK
        for problem in error.problems:
            print(f"rostra: {problem}", file=sys.stderr)
    except RostraError as error:
        print(f"rostra: {error}", file=sys.stderr)
    except OSError as error:
        if error.filename is None:
            raise
        print(f"rostra: {error.filename}: {error.strerror}", file=sys.stderr)  # usually a file of another user
    finally:
        manager.close()
    return EXIT_FAILED


def _restart(argv: Sequence[str], role: str | None, manager: ServiceManager) -> int:
    """Restarts the process with ``execve``, or returns a failure exit code so that the service manager restarts it.

    Under a service manager, ``execve`` is used only if the restart needs additional flags, which the manager would drop.
    """
    if manager.restarts_in_place or not manager.is_present:
        hold_signals()  # otherwise the new process would inherit the ignored signals
        command = [sys.executable, "-P", "-m", "rostra.cli", role or "agent", *argv]
        QUEUE.flush()
        os.execve(command[0], command, initial_environment() | manager.variables)  # noqa: S606
    return EXIT_FAILED


class _Agent:
    """The lifecycle of one agent process, from loading its configuration to its exit."""

    def __init__(self, argv: Sequence[str], role: str | None, manager: ServiceManager) -> None:
        self.restart_flags: Sequence[str] | None = None
        """Additional flags for a restart after the stop, or None to exit."""
        self._argv = argv
        self._role = role
        self._manager = manager
        self._loaded = self._load()
        self._logged: set[str] = set()
        self._waiting = WaitingPort(self._loaded.settings.telemetry.metrics_addr)
        """Serves the health probes on the metrics port while the startup waits."""
        self._remote_identity: NodeIdentity | None = None
        """Gets the node's identity from gossip, if that runs in another process."""
        _configure_logs(self._loaded.settings.logs)

    async def run(self, files: ExitStack) -> int:
        settings = self._loaded.settings
        if settings.keeps_certificates or settings.tls.grpc.is_on or settings.tls.internal_rpc.has_authority:
            files.enter_context(logging_failed_handshakes())
        directory = await self._open_directory(files)
        context = await self._identify(directory)
        built = compose(context)
        self._process = Process(self._with_monitors(context, built), [self._waiting, *built.listeners], built.client_facing)
        signals = SignalHandlers(context, built, self._manager, is_agent=self._role is None)
        signals.install()
        self._announce(context)
        start_line = asyncio.create_task(_log_running(built, self._role or "agent"), name="start line")
        try:
            with exporting(f"rostra-{self._role}" if self._role else "rostra", context.identity.name):
                code = await self._process.run(on_started=built.control.node.own.started.set)
            if code == EXIT_OK and built.sign_off is not None:
                await built.sign_off()
            return code
        finally:
            start_line.cancel()
            await self._clean_up(context, signals)

    def _load(self) -> Loaded:
        return load(self._argv, dict(os.environ), role=self._role)

    def _stamps(self) -> Stamps:
        """Returns the ``stat`` values of the configuration and certificate files, by which ``FileWatch`` detects changes."""
        return stamps_of([*source_files(self._argv, dict(os.environ)), *certificate_files(self._loaded.settings)])

    def _log_warnings(self) -> None:
        for warning in self._loaded.warnings:
            if warning not in self._logged:
                log.warning("%s", warning)
        self._logged.update(self._loaded.warnings)

    async def _wait_for[T](self, what: str, work: Awaitable[T]) -> T:
        self._log_warnings()  # one of them may explain why the wait never ends
        self._manager.waiting(what)
        return await self._waiting.during(what, work)

    async def _open_directory(self, files: ExitStack) -> DataDirectory | None:
        """Prepares and locks the data directory. In a secure cluster, this first waits until the node has its certificate."""
        settings, directory = self._loaded.settings, None
        if settings.roles.is_replica and settings.server.data_dir:
            files.enter_context(temporary_directory(Path(settings.server.data_dir)))
        if settings.roles.dev_dir and (directory := open_dev_directory(settings, files)) is not None:
            logs.show(dev_role_banner(settings))
        if settings.keeps_certificates:
            await self._wait_for("admission to the cluster", ensure_admitted(self._loaded, external_log(settings)))
            self._manager.starting()
            self._loaded = self._load()
            settings = self._loaded.settings
        self._first_stamps = self._stamps() if settings.auto_reload else None  # the files may change during the wait for gossip
        restrict_grpc(settings.tls)
        # invalid files must stop the start before the data of a former Consul agent is imported
        self._certificates = ProcessCertificates(settings.tls)
        if is_inside_consul_directory(Path(settings.server.data_dir)):
            take_over(settings)
            self._loaded = self._load()  # the imported peers decide where a lone server listens
        if settings.server.data_dir and not settings.roles.is_replica:
            directory = DataDirectory(Path(settings.server.data_dir), settings.roles.run)
        if directory is not None and self._manager.is_present:
            self._manager.is_replacement = any(directory.ports(role).is_shared() for role in settings.roles.run)
        return directory

    async def _identify(self, directory: DataDirectory | None) -> ProcessContext:
        """Determines the node that this process belongs to. If gossip runs in another process, this waits for it."""
        settings, path = self._loaded.settings, directory.path if directory is not None else None
        wiring = Wiring(settings, self._certificates)
        if not wiring.is_here("gossip") and wiring.addresses("gossip"):
            self._remote_identity = NodeIdentity(self._loaded, wiring, path)
            facts = await self._wait_for("gossip", self._remote_identity.find(partial(_own_identity, settings, None)))
            identity, node_enforces = facts.identity, facts.enforces
            wiring.follow_cluster(self._remote_identity.cluster)
            if not identity.server and "upstreams.catalog" not in self._loaded.given:
                settings = wiring.use_servers()
        else:
            identity, node_enforces = _own_identity(settings, directory), False
        wiring.connector.expect(CertificateNames.of(identity.datacenter, settings.dns.domain))
        require_own_name(self._loaded, self._certificates, identity.datacenter)
        self._manager.starting()
        reloader = Reloader(self._loaded, self._load, self._manager)
        reloader.register(lambda new: new.logs.level, apply=logs.set_level)
        reloader.register(lambda new: new.tls, prepare=lambda _: self._certificates.prepare(), always=True)
        return ProcessContext(
            settings=settings,
            reloader=reloader,
            identity=identity,
            wiring=wiring,
            stop=self._stop,
            directory=directory,
            tokens=self._open_tokens(settings, path),
            node_enforces=node_enforces,
        )

    def _open_tokens(self, settings: Settings, directory: Path | None) -> AgentTokens | None:
        if not settings.acl.enabled:
            return None
        is_explicit = "acl.enable_token_persistence" in self._loaded.given
        return AgentTokens(settings.acl, directory, settings.roles.run[0], accepts_plain_file=is_explicit)

    def _with_monitors(self, context: ProcessContext, built: Composition) -> list[Role]:
        """Returns the services, plus the parts that monitor them and their files, in start order."""
        settings, consensus, views, remote = context.settings, built.consensus, built.views, self._remote_identity
        # A provisional identity comes from this process's settings alone, because gossip did not respond.
        knows_node = context.wiring.is_here("gossip") or (remote is not None and not remote.search.is_provisional)
        checked = combine(build_checks(context, built.control, consensus, views, knows_node=knows_node), built.services)
        parts = [*checked.parts, *build_vitals(context, checked.measures)]
        if remote is not None:
            engine = consensus.role.consensus if consensus else None
            remote.follow(built.control, context.tokens, views.discovered if views else None, engine)
            parts.append(remote)
        certificates, etcd = self._certificates, consensus.etcd_files if consensus else None
        # A DNS worker has its parent's certificates, and does not know which of them are renewed automatically.
        if WORKER_VARIABLE not in os.environ and (certificates.all or (etcd and etcd.lifetimes)):
            gossip = context.gossip() if context.wiring.reaches("gossip") else None
            parts.append(ExpiryWatch(lambda: [*certificates.lifetimes, *(etcd.lifetimes if etcd else ())], gossip, settings.roles.run[0]))
        if settings.auto_reload:
            reload = partial(context.reloader.reload_after, built.control.node.own.started)
            parts.insert(0, FileWatch(partial(on_disk, self._stamps), reload, self._first_stamps))
        if self._manager.is_present:
            # deploy/debian/postinst reads the roles from this text, so that it never restarts a server.
            title = f"{context.identity.name} in {context.identity.datacenter}: {', '.join(settings.roles.run)}"
            parts.append(SupervisionPart(self._manager, parts, title))
        return parts

    def _announce(self, context: ProcessContext) -> None:
        """Prints the banner and the warnings, and writes the PID file."""
        settings = context.settings
        if self._role is None:
            logs.show(banner(settings, context.identity))
        self._log_warnings()
        self._certificates.warn()
        has_scripts = settings.discovery.enable_script_checks or settings.discovery.enable_local_script_checks
        if has_scripts and "local" in settings.roles.run and self._manager.is_present:
            report_sandbox()
        if path := settings.logs.pid_file:
            try:
                with open(path, "w", opener=shared_opener(0o644)) as file:
                    file.write(f"{os.getpid()}\n")
            except OSError as error:
                raise RostraError(f"pid_file {path}: {error.strerror}") from None

    def _stop(self, *restart_flags: str) -> None:
        self.restart_flags = restart_flags or self.restart_flags
        self._manager.restarts_in_place = bool(self.restart_flags)
        self._process.request_stop()

    async def _clean_up(self, context: ProcessContext, signals: SignalHandlers) -> None:
        await context.wiring.close()
        if signals.is_stopping:
            self.restart_flags = None
        elif self._remote_identity is not None and self._remote_identity.has_changed:
            self.restart_flags = ()
        if path := context.settings.logs.pid_file:
            await asyncio.wait([on_disk(_remove_pid_file, Path(path))], timeout=STOP_LIMIT_S)
        ignore_signals()
        log.info("stopped")


async def _log_running(built: Composition, command: str) -> None:
    """Logs once that the process is running, when all its listeners are open. A default port that is in use delays the line until it opens.

    In the image, logs instead the line that Testcontainers waits for, as soon as the HTTP API is listening. As in Consul, neither line
    waits for a leader, because a test starts the next server only after it.
    """
    await built.control.node.own.started.wait()
    if WORKER_VARIABLE in os.environ:  # a DNS worker is a part of its parent
        return
    while True:
        if IMAGE_VARIABLE in os.environ and built.gateway is not None and built.gateway.role.is_listening:
            logs.log_unconditionally(log.name, "Consul agent running!", implementation="rostra")
            return
        if not any(each.kind == taken_ports.TROUBLE_KIND for each in troubles.active()):
            log.info("rostra %s running!", command)
            return
        await asyncio.sleep(taken_ports.PROBE_INTERVAL_S)


def _configure_logs(settings: Logs) -> None:
    logs.configure(
        settings.level,
        as_json=settings.json,
        file=settings.file,
        rotate_bytes=settings.rotate_bytes,
        rotate_duration_s=settings.rotate_duration_s,
        rotate_max_files=settings.rotate_max_files,
    )
    if settings.syslog:
        add_syslog(settings)


def _own_identity(settings: Settings, directory: DataDirectory | None) -> Identity:
    """Returns the identity from the settings and the data directory, for a process that cannot get it from another one."""
    node_id = settings.identity.node_id
    name, datacenter = settings.identity.node_name or socket.gethostname(), settings.identity.datacenter or "dc1"
    initial = ""
    if settings.roles.spans_hosts and settings.server.enabled:  # the ID then survives the loss of this directory
        initial = str(uuid.uuid5(uuid.NAMESPACE_DNS, f"{name}.node.{datacenter}.rostra".lower()))
    if directory is None:
        node_id = node_id or initial or str(uuid.uuid4())
    elif node_id:
        directory.store_node_id(node_id)
    else:
        node_id = directory.node_id(initial)
    return Identity(
        name=name,
        id=node_id,
        datacenter=datacenter,
        address=settings.addresses.advertise,
        wan_address=settings.addresses.advertise_wan,
        server=settings.server.enabled,
    )


def _remove_pid_file(path: Path) -> None:
    """Removes the file, unless another process has overwritten it, or it is a device such as /dev/null."""
    with contextlib.suppress(OSError):
        if path.is_file() and path.read_bytes() == b"%d\n" % os.getpid():
            path.unlink()
