"""Runs additional processes that serve DNS on the same port (``dns_config.workers``). The kernel distributes the queries (SO_REUSEPORT).

One event loop can use only one CPU core. A worker is ``rostra agent -roles=dns``, with the same settings and catalogs as this process, but
with its own views. A worker that exits is restarted. All workers exit with this process.
"""

import asyncio
import contextlib
import json
import logging
import os
import random
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from rostra.agent.parent import PARENT_VARIABLE, PRELOADING, WORKER_VARIABLE
from rostra.common.environment import initial_environment
from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.loop.back_off import BackOff
from rostra.common.model.identity import Identity
from rostra.common.net.listening import UNIX
from rostra.common.process_limits import start_program
from rostra.common.programs.command import KILL_LIMIT_S, watch_exit
from rostra.common.system import IS_MACOS
from rostra.config.key import VARIABLE_PREFIX

_INHERITED_KEYS: Final = (
    "domain",
    "alt_domain",
    "recursors",
    "dns_config",
    "addresses",
    "client_addr",
    "tls",
    "log_level",
    "log_json",
    "translate_wan_addrs",
)
_INHERITED_ACL_KEYS: Final = ("enabled", "default_policy", "down_policy", "report_only")
_STOP_LIMIT_S: Final = 3.0
_RESTART_DELAY_S: Final = 1.0

log = logging.getLogger("rostra.dns")


class DnsWorkers:
    """Runs ``count`` workers for the node ``identity``. ``upstreams`` are their flags ``-gossip=…`` and ``-catalog=…``.
    ``parent`` is the name of this process in ``directory``."""

    name: Final = "dns workers"

    def __init__(
        self,
        count: int,
        identity: Identity,
        directory: Path,
        upstreams: Sequence[str],
        rng: random.Random,
        *,
        preloads: bool = False,
        parent: str = "dns",
    ) -> None:
        self._count = count
        self._identity = identity
        self._file = directory / f"{parent}-workers.json"
        self._upstreams = upstreams
        self._rng = rng
        self._preloads = preloads
        self._running: set[subprocess.Popen[bytes]] = set()
        self._restarts = 0
        self._writing = threading.Lock()
        self._changed = asyncio.Event()
        self._document: Mapping[str, Any] = {}

    def configure(self, effective: Mapping[str, Any], token: str = "") -> None:
        """Derives the workers' configuration from ``effective``, the configuration of this process. Running workers reload it.

        Secrets are masked in ``effective``, so the secret of the DNS token is passed separately as ``token``.
        """
        document = {key: effective[key] for key in _INHERITED_KEYS if key in effective}
        ports = {key: port for key, port in effective["ports"].items() if key in ("dns", "dns_tls")}
        document["node_name"], document["datacenter"] = self._identity.name, self._identity.datacenter
        own = [address for address in effective["addresses"]["dns"].split() if not address.startswith(UNIX)]
        document["addresses"] = {"dns": " ".join(own)}
        document["ports"] = {**ports, "http": -1, "https": -1, "grpc": -1}
        document["dns_config"] = {**document["dns_config"], "workers": 1, "reuse_port": True}
        document["limits"] = {"max_view_bytes": effective["limits"]["max_view_bytes"]}
        if effective["acl"]["enabled"]:
            document["acl"] = {key: effective["acl"][key] for key in _INHERITED_ACL_KEYS} | {"tokens": {"dns": token}}
        self._document = document
        self._changed.set()

    @property
    def ready(self) -> bool:
        return len(self._running) == self._count

    async def start(self) -> None:
        if IS_MACOS:
            log.warning("dns_config.workers requires Linux to distribute queries: on macOS, one process receives all of them")
        self._changed.clear()
        try:
            self._write()
        except OSError as error:  # a client agent must start on a full disk
            self._file.unlink(missing_ok=True)  # a crash may have left an outdated one
            log.error("failed to write dns worker configuration: workers start once it is written", extra={"reason": error})

    async def run(self) -> None:
        """Runs until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._propagate_changes(), name="dns workers: configuration")
            for number in range(self._count):
                tasks.create_task(self._supervise(number), name=f"dns worker {number}")

    async def stop(self) -> None:
        """Removes the workers' configuration. The workers were already stopped when ``run`` was cancelled."""
        await on_disk(self._file.unlink, missing_ok=True)

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        return {"dns_workers": {"running": str(len(self._running)), "restarts": str(self._restarts)}}

    def _write(self) -> None:
        with self._writing:
            replace_file(self._file, json.dumps(self._document).encode())

    async def _propagate_changes(self) -> None:
        has_failed = False
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                await on_disk(self._write)
            except OSError as error:
                if not has_failed:
                    log.error("failed to update dns worker configuration: keeping the previous one", extra={"reason": error})
                has_failed = True
                await asyncio.sleep(_RESTART_DELAY_S)
                self._changed.set()
                continue
            has_failed = False
            for process in self._running:
                _send(process, signal.SIGHUP)

    async def _supervise(self, number: int) -> None:
        back_off = BackOff(self._rng)
        command = [sys.executable, "-P", "-m", "rostra.cli", "agent", "-roles=dns", f"-config-file={self._file}", *self._upstreams]
        # The file already has the settings that this process got from variables.
        environment = {name: value for name, value in initial_environment().items() if not name.startswith(VARIABLE_PREFIX)}
        environment[PARENT_VARIABLE] = str(os.getpid())
        environment[WORKER_VARIABLE] = PRELOADING if self._preloads else "plain"
        while True:
            if not await on_disk(self._file.exists):
                try:
                    await on_disk(self._write)
                except OSError:
                    await asyncio.sleep(_RESTART_DELAY_S)
                    continue
            try:
                process = _start(command, environment)
            except OSError as error:  # no memory, process or file descriptor is free
                log.error("failed to start dns worker: retrying", extra={"worker": number, "reason": error})
                await asyncio.sleep(_RESTART_DELAY_S + back_off.next_delay_s())
                continue
            exited = watch_exit(process)
            self._running.add(process)
            log.info("dns worker started", extra={"worker": number, "pid": process.pid})
            try:
                await asyncio.shield(exited)
            finally:
                self._running.discard(process)
                await _terminate(process, exited)
            self._restarts += 1
            log.error("dns worker exited: restarting", extra={"worker": number, "pid": process.pid, "code": process.returncode})
            await asyncio.sleep(_RESTART_DELAY_S + back_off.next_delay_s())


def _start(command: Sequence[str], environment: Mapping[str, str]) -> subprocess.Popen[bytes]:
    """Starts a worker with SIGHUP blocked, so that a reload before ``hold_signals`` does not kill it. SIGINT stays blocked:
    Ctrl-C reaches the whole process group, but the parent stops its workers itself."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP, signal.SIGINT])
    try:
        # uvloop's create_subprocess_exec would fork, and gRPC's fork handlers can abort the child.
        return start_program(command, env=environment, stdout=subprocess.DEVNULL)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


async def _terminate(process: subprocess.Popen[bytes], exited: asyncio.Future[None]) -> None:
    """Stops the worker if it is running, and collects its exit code."""
    for number, limit_s in ((signal.SIGTERM, _STOP_LIMIT_S), (signal.SIGKILL, KILL_LIMIT_S)):
        if not exited.done():
            _send(process, number)
            await asyncio.wait([exited], timeout=limit_s)
    if exited.done():
        process.wait()


def _send(process: subprocess.Popen[bytes], number: signal.Signals) -> None:
    """Sends a signal. ``send_signal`` is avoided because it could reap the process before ``watch_exit`` sees its exit."""
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(process.pid, number)
