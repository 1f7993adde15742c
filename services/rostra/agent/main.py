"""Runs ``rostra agent`` and ``rostra ROLE``: reads the configuration, runs the process, returns the exit code.

Exit codes: 0 after a normal stop or leave; 1 after any error, with one line on standard error that names the cause.
"""
# ruff: noqa: E402 - some settings must come before the imports

from __future__ import annotations

import os

from rostra.common.first_use import import_only, pin_version
from rostra.common.system import disable_grpc_fork_handlers

# Must be set before the import of grpc: its C core would print errors that rostra reports itself, in one line.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
# The default resolver, c-ares, merges lines of /etc/hosts that share an alias, and can return the address of another host.
os.environ.setdefault("GRPC_DNS_RESOLVER", "native")
disable_grpc_fork_handlers()
# The rest of this library is an HTTP server and client, which take 3 MB.
import_only("prometheus_client", "core", "gc_collector", "platform_collector", "process_collector")

import asyncio
import contextlib
import logging
import socket
import sys
import traceback
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import uvloop
from msgspec.structs import replace

from rostra.agent.banner import banner, dev_role_banner
from rostra.agent.config import Loaded, load
from rostra.agent.config.effective import described
from rostra.agent.config.flags import asks_for_help
from rostra.agent.config.load import source_files
from rostra.agent.config.reload import changes
from rostra.agent.control import Control
from rostra.agent.file_watch import FileWatch, Stamps, certificate_files, stamps_of
from rostra.agent.folder import DataFolder
from rostra.agent.node.waiting_port import WaitingPort
from rostra.agent.process import EXIT_FAILED, EXIT_OK, STOP_LIMIT_S, Process
from rostra.agent.signals import hold_signals, ignore_signals, on_signals
from rostra.agent.supervision import Manager, SupervisionPart
from rostra.agent.vitals import Vitals
from rostra.agent.workers import end_with_parent
from rostra.common.disk_threads import on_disk
from rostra.common.model.identity import Identity
from rostra.common.name_lookup import use_name_lookup
from rostra.common.process_limits import set_agent_limits, shared_opener
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.wake_ups import take_all_wake_ups
from rostra.common.shared_folder import is_in_consuls
from rostra.common.telemetry import logs
from rostra.common.telemetry.log_queue import QUEUE
from rostra.common.telemetry.report import log_metrics
from rostra.common.tracing.export import exporting
from rostra.errors import ConfigError, RostraError

log = logging.getLogger("rostra.agent")

DNS_KEYS: Final = ("dns_config.", "recursors")
GATEWAY_KEYS: Final = ("limits.", "http_config.", "ui_config.")
RATE_KEYS: Final = ("limits.rpc_", "limits.request_limits.", "limits.kv_max_value_size")
"""Keys that the local role applies at a reload."""
LOCAL_KEYS: Final = frozenset({"service", "services", "check", "checks", "discard_check_output", "watches"})


def main(argv: Sequence[str], role: str | None) -> int:
    """Runs the process until a signal, ``rostra leave`` or a failure ends it. Returns the exit code."""
    if asks_for_help(argv):
        from rostra.agent.config.help import help_text

        print(help_text(role))
        return EXIT_OK
    with logs.never_waiting():
        try:
            return _run(argv, role)
        except Exception:
            traceback.print_exc()  # through the queue, so that a full pipe does not keep a failed process alive
            return EXIT_FAILED


def _run(argv: Sequence[str], role: str | None) -> int:
    hold_signals()
    pin_version()
    set_agent_limits()
    manager = Manager.from_environment(os.environ)
    manager.accompany_start()
    try:
        end_with_parent()
        loaded = load(argv, os.environ, role=role)
        logs.configure(
            loaded.settings.logs.level,
            as_json=loaded.settings.logs.json,
            file=loaded.settings.logs.file,
            rotate_bytes=loaded.settings.logs.rotate_bytes,
            rotate_duration_s=loaded.settings.logs.rotate_duration_s,
            rotate_max_files=loaded.settings.logs.rotate_max_files,
        )
        if loaded.settings.logs.syslog:
            from rostra.agent.syslog import add_syslog

            add_syslog(loaded.settings.logs)
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner, ExitStack() as files:
            if loaded.settings.roles.is_replica and loaded.settings.server.data_dir:
                from rostra.agent.replica.folder import temporary_folder

                files.enter_context(temporary_folder(Path(loaded.settings.server.data_dir)))
            dev_folder = None
            if loaded.settings.roles.dev_dir:
                from rostra.agent.layout.dev_folder import open_dev_folder

                dev_folder = open_dev_folder(loaded.settings, files)
                if dev_folder is not None:
                    logs.show(dev_role_banner(loaded.settings))
            take_all_wake_ups(runner.get_loop())
            use_name_lookup(runner.get_loop())
            waiting = WaitingPort(loaded.settings.telemetry.metrics_addr)
            if loaded.settings.keeps_certificates:
                from rostra.agent.admission.entry import enter
                from rostra.agent.compose.composition import outside_log

                manager.waiting("admission to the cluster")
                runner.run(waiting.during("admission to the cluster", enter(loaded, outside_log(loaded.settings))))
                manager.starting()
                loaded = load(argv, os.environ, role=role)
            agent = _Agent(loaded, argv, role, manager)
            code = runner.run(agent.run(waiting, dev_folder))
        return _start_again([*agent.restart_flags, *argv], role, manager) if agent.starts_again else code
    except ConfigError as error:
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


def _start_again(argv: Sequence[str], role: str | None, manager: Manager) -> int:
    """Replaces the process with a new one. A service manager has been told of the stop, so it gets a failure, and starts the new one."""
    if not manager.listens:
        hold_signals()  # the new program would inherit that they are ignored
        command = [sys.executable, "-P", "-m", "rostra.cli", role or "agent", *argv]
        QUEUE.flush()
        os.execv(command[0], command)  # noqa: S606
    return EXIT_FAILED


class _Agent:
    """One agent process, from its configuration to its end."""

    _control: Control

    def __init__(self, loaded: Loaded, argv: Sequence[str], role: str | None, manager: Manager) -> None:
        self.starts_again = False
        """The process has run without gossip, under an identity that is not the node's, or it is a dev agent that changes clusters."""
        self.restart_flags: Sequence[str] = ()
        self._loaded = loaded
        self._is_stopped = False
        self._argv = argv
        self._role = role
        self._tasks: set[asyncio.Future[None]] = set()
        self._manager = manager
        self._prepare_secrets: Sequence[Callable[[], Callable[[], Sequence[str]]]] = ()
        self._reloading = asyncio.Lock()

    async def run(self, waiting: WaitingPort, dev_folder: DataFolder | None) -> int:
        from rostra.agent.assembly import Assembly
        from rostra.agent.compose.composition import compose
        from rostra.agent.compose.node import layout_parts
        from rostra.agent.tls.certificates import ProcessCertificates
        from rostra.agent.tls.credentials import restrict_grpc
        from rostra.agent.tls.expiry_watch import ExpiryWatch
        from rostra.agent.wiring import Wiring

        settings = self._loaded.settings
        restrict_grpc(settings.tls)
        certificates = ProcessCertificates(settings.tls)
        if is_in_consuls(Path(settings.server.data_dir)):
            from rostra.agent.consul.take_over import take_over

            take_over(settings)
        has_folder = settings.server.data_dir and not settings.roles.is_replica
        folder = DataFolder(Path(settings.server.data_dir), settings.roles.run) if has_folder else dev_folder
        if folder is not None and self._manager.listens:
            self._manager.replaces = any(folder.ports(role).is_shared() for role in settings.roles.run)
        wiring = Wiring(settings, certificates)
        gossip = GossipClient(wiring.channel("gossip"))
        has_remote_gossip = not wiring.is_here("gossip") and wiring.addresses("gossip")
        if has_remote_gossip:
            from rostra.agent.layout.identity import NodeIdentity

            self._manager.waiting("gossip")
            told = NodeIdentity(self._loaded, wiring, folder.path if folder is not None else None)
            facts = await waiting.during("gossip", told.find(lambda: self._decide_identity(None)))
            identity, node_enforces = facts.identity, facts.enforces
        else:
            told, identity, node_enforces = None, self._decide_identity(folder), False
        if has_remote_gossip and not identity.server and "upstreams.catalog" not in self._loaded.given:
            settings = wiring.use_servers()
        self._manager.starting()
        consensus = None
        if identity.server and wiring.reaches("consensus"):
            from rostra.common.role_clients.consensus import ConsensusClient

            consensus = ConsensusClient(wiring.channel("consensus"))
        control = self._control = Control(
            identity,
            gossip,
            config_json=lambda: described(self._loaded),
            reload=self._reload,
            end=lambda: process.end(),
            drain_s=settings.server.leave_drain_time_s,
            folder=settings.server.data_dir or "/",
            consensus=consensus,
            is_joining_dev=settings.is_joining_dev,
        )
        assembly = Assembly(settings, identity, wiring, control, folder, node_enforces)
        parts, doors = compose(assembly)
        knows_node = wiring.is_here("gossip") or (told is not None and not told.is_provisional)
        parts = [*layout_parts(assembly, self._loaded.given, knows_node=knows_node), *parts, Vitals(assembly.measures)]
        if told is not None:
            told.follow(assembly)
            parts = [*parts, told]
        etcd = assembly.etcd_files
        if certificates.all or (etcd and etcd.lifetimes):
            tags = gossip if wiring.reaches("gossip") else None
            parts = [*parts, ExpiryWatch(lambda: [*certificates.lifetimes, *(etcd.lifetimes if etcd else ())], tags, settings.roles.run[0])]
        if settings.auto_reload:
            parts = [FileWatch(lambda: on_disk(self._stamps), self._reload_and_log), *parts]
        if self._manager.listens:
            # deploy/debian/postinst reads the roles from this text, so that it never restarts a server.
            title = f"{identity.name} in {identity.datacenter}: {', '.join(settings.roles.run)}"
            parts = [*parts, SupervisionPart(self._manager, parts, title)]
        self._prepare_secrets = [certificates.prepare, etcd.prepare] if etcd else [certificates.prepare]
        process = Process(parts, [waiting, *doors])
        self._listen_to_signals(control)
        if self._role is None:
            logs.show(banner(settings, identity))
        for warning in self._loaded.warnings:
            log.warning("%s", warning)
        certificates.warn()
        has_scripts = settings.discovery.enable_script_checks or settings.discovery.enable_local_script_checks
        if has_scripts and "local" in settings.roles.run and self._manager.listens:
            from rostra.agent.sandbox import report_sandbox

            report_sandbox()
        self._write_pid_file()
        try:
            with exporting(f"rostra-{self._role}" if self._role else "rostra", identity.name):
                code = await process.run(on_started=control.node.own.started.set)
            if code == EXIT_OK and control.sign_off is not None:
                await control.sign_off()
            return code
        finally:
            await wiring.close()
            self.restart_flags = assembly.restart_flags
            self.starts_again = (bool(self.restart_flags) or (told is not None and told.has_changed)) and not self._is_stopped
            if settings.logs.pid_file:
                await asyncio.wait([on_disk(_remove_pid_file, Path(settings.logs.pid_file))], timeout=STOP_LIMIT_S)
            ignore_signals()
            log.info("stopped")

    def _decide_identity(self, folder: DataFolder | None) -> Identity:
        """Decides the identity of the node. Only a process with the gossip role does this, or one that has no gossip at all (edge host)."""
        settings = self._loaded.settings
        node_id = settings.identity.node_id
        if folder is None:
            node_id = node_id or str(uuid.uuid4())
        elif node_id:
            folder.keep_node_id(node_id)
        else:
            node_id = folder.node_id()
        return Identity(
            name=settings.identity.node_name or socket.gethostname(),
            id=node_id,
            datacenter=settings.identity.datacenter or "dc1",
            address=settings.addresses.advertise,
            wan_address=settings.addresses.advertise_wan,
            server=settings.server.enabled,
        )

    def _listen_to_signals(self, control: Control) -> None:
        join = self._loaded.settings.join
        kubernetes = self._loaded.settings.kubernetes
        is_agent = self._role is None

        async def stop() -> None:
            self._is_stopped = True
            self._manager.stopping()
            await control.stop()

        async def leave() -> None:
            self._is_stopped = True
            self._manager.stopping()
            await control.leave(is_for_all=False)

        async def stop_pod() -> None:
            """Each process of the pod asks, so that all roles serve until the server has left Raft."""
            from rostra.common.kubernetes.stateful_set import is_scaled_away

            is_for_good = await is_scaled_away(kubernetes.kubeconfig, kubernetes.stateful_set, control.identity.name)
            await (leave() if is_for_good else stop())

        async def drain() -> None:
            assert control.drain is not None
            self._manager.stopping()
            await control.drain()
            await control.stop()

        def reload() -> None:
            self._tasks.add(asyncio.ensure_future(self._reload_and_log()))

        interrupt = leave if is_agent and not join.skip_leave_on_interrupt else stop
        terminate = leave if is_agent and join.leave_on_terminate else stop_pod if kubernetes.stateful_set else stop
        restart = stop
        if control.drain is not None:
            interrupt, terminate, restart = stop, drain, drain
        on_signals(interrupt, terminate, restart, reload, log_metrics, self._tasks)

    def _stamps(self) -> Stamps:
        return stamps_of([*source_files(self._argv, dict(os.environ)), *certificate_files(self._loaded.settings)])

    async def _reload_and_log(self) -> None:
        await self._control.node.own.started.wait()  # the roles accept new settings only after they have started
        try:
            await self._reload()
        except RostraError as error:
            log.error("configuration not reloaded", extra={"reason": error})

    async def _reload(self) -> tuple[Sequence[str], Sequence[str]]:
        """Reads the configuration again, applies what can change at run time, and notifies the service manager. Concurrent reloads run one
        after the other, because each may read different files."""
        async with self._reloading:
            self._manager.reloading()
            try:
                applied, needs_restart = await self._apply_changes()
            finally:
                self._manager.reloaded()
        log.info("configuration reloaded", extra={"applied": ", ".join(applied), "needs_restart": ", ".join(needs_restart)})
        return applied, needs_restart

    async def _apply_changes(self) -> tuple[Sequence[str], Sequence[str]]:
        """Applies all changes or none. The steps that can fail come first. The local role is the last of these, because it writes the
        change to disk."""
        # In a thread, because thousands of definitions take seconds to read.
        new = await on_disk(load, self._argv, dict(os.environ), role=self._role)
        for warning in new.warnings:
            if warning not in self._loaded.warnings:
                log.warning("%s", warning)
        found, control = changes(self._loaded, new), self._control
        of_local = [path for path in found.reloadable if path in LOCAL_KEYS and control.reload_local is not None]
        of_dns = [path for path in found.reloadable if path.startswith(DNS_KEYS) and control.prepare_dns is not None]
        of_gateway = [path for path in found.reloadable if path.startswith(GATEWAY_KEYS) and control.reload_gateway is not None]
        of_tokens = [path for path in found.reloadable if path.startswith("acl") and control.prepare_tokens is not None]
        applied = [path for path in found.reloadable if path == "log_level" or path in (*of_local, *of_dns, *of_gateway, *of_tokens)]
        applied += [path for path in found.reloadable if path.startswith((*RATE_KEYS, "telemetry.")) and path not in applied]
        take_secrets = [await on_disk(prepare) for prepare in self._prepare_secrets]
        take_dns = control.prepare_dns(new.settings) if control.prepare_dns is not None and of_dns else None
        take_tokens = await on_disk(control.prepare_tokens, new.settings.acl.tokens) if control.prepare_tokens is not None else None
        if control.reload_local is not None:  # even if the files are unchanged: their definitions replace changes made over the API
            await control.reload_local(new.settings)
        if take_tokens is not None:
            take_tokens()
        if take_dns is not None:
            take_dns()
        control.reload_rates(new.settings)
        control.reload_telemetry(new.settings)
        if control.reload_gateway is not None and of_gateway:
            control.reload_gateway(new.settings)
        if "log_level" in applied:
            logging.getLogger("rostra").setLevel(logs.LEVELS[new.settings.logs.level])
            for handler in logging.getLogger("rostra").handlers:
                handler.setLevel(logs.LEVELS[new.settings.logs.level])
        self._loaded = replace(
            self._loaded,
            warnings=new.warnings,
            values={**self._loaded.values, **{path: new.values[path] for path in applied}},
            origins={**self._loaded.origins, **{path: new.origins[path] for path in applied if path in new.origins}},
        )
        if control.reloaded is not None and of_dns:
            control.reloaded()
        applied += [section for take in take_secrets for section in take()]
        of_roles = [path for path in found.reloadable if path in LOCAL_KEYS or path.startswith((*DNS_KEYS, *GATEWAY_KEYS))]
        return applied, [path for path in (*found.reloadable, *found.refused) if path not in (*applied, *of_roles)]

    def _write_pid_file(self) -> None:
        path = self._loaded.settings.logs.pid_file
        if path:
            try:
                with open(path, "w", opener=shared_opener(0o644)) as file:
                    file.write(f"{os.getpid()}\n")
            except OSError as error:
                raise RostraError(f"pid_file {path}: {error.strerror}") from None


def _remove_pid_file(path: Path) -> None:
    """Leaves a file that another process has overwritten, and a device such as /dev/null."""
    with contextlib.suppress(OSError):
        if path.is_file() and path.read_bytes() == b"%d\n" % os.getpid():
            path.unlink()
