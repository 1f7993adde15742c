"""Detects that this process cannot reach another role of its node, and names the flag to set."""

import asyncio
import logging
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from rostra.agent.context import ProcessContext
from rostra.agent.housekeeping import next_round
from rostra.agent.node.node import Node
from rostra.agent.node.roster import tcp_address
from rostra.agent.vitals import LAG_THRESHOLD_S
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.addresses import reachable_ip, same_host
from rostra.common.model.processes import ProcessState
from rostra.common.model.servers import FIRST_START_S
from rostra.common.part import Part
from rostra.common.role_clients.calls import response_of
from rostra.common.rpc.health import is_serving
from rostra.config import Loaded
from rostra.config.roles import NEEDS, WANTS
from rostra.errors import RostraError
from rostra.v1.processes_pb2 import NodeProcess
lazy from rostra.consensus.service.engine import Engine
lazy from rostra.views.hub import Hub

log = logging.getLogger("rostra.agent")

RESPONSE_TIMEOUT_S: Final = 1.0
WARNING_INTERVAL_S: Final = 30.0


class MissingFlags(Part):
    """Probes each role that this process calls until it has responded once, and logs advice meanwhile."""

    name = "missing flags"

    def __init__(self, process: ProcessContext, node: Node, engine: Engine | None, hub: Hub | None) -> None:
        self._process = process
        self._node = node
        self._engine = engine
        self._hub = hub
        run = process.settings.roles.run
        called = {other for role in run for other in (*NEEDS[role], *WANTS.get(role, ()))} - {"gossip", *run}
        if not process.identity.server:
            called.discard("consensus")
        self._unreached = {role: "" for role in sorted(called) if process.wiring.addresses(role)}
        """The roles that have not responded yet, each with the last error."""

    async def run(self) -> None:
        clock = asyncio.get_running_loop().time
        warn_at, quiet_until = clock() + LAG_THRESHOLD_S, clock() + FIRST_START_S
        if self._process.wiring.is_here("consensus") and not self._process.identity.server:
            log.warning("this node is not a server", extra={"advice": "start its gossip process with -server"})
        announced: set[str] = set()
        while self._unreached or self._lacks_cluster():
            for role in self._expected():
                await self._probe(role)
                if role in self._unreached and role not in announced:
                    announced.add(role)
                    log.info("waiting for %s", role, extra={"advice": self._how_to_reach(role), "reason": self._unreached[role]})
            if clock() >= warn_at:
                warn_at = clock() + WARNING_INTERVAL_S
                self._warn(is_early=clock() < quiet_until)
            await next_round()
        await asyncio.Event().wait()  # a part that returns stops the process

    def _expected(self) -> list[str]:
        """Returns the roles that have not responded yet, except a local role that is not deployed."""
        has_local = not self._process.settings.roles.may_lack_local or any("local" in each.roles for each in self._node.listed())
        return [role for role in self._unreached if role != "local" or has_local]

    def _how_to_reach(self, role: str) -> str:
        other = _running(self._node.listed()).get(role)
        return advice_to_reach(role, self._process.reloader.loaded, other if other is not None and other.has_started else None)

    async def _probe(self, role: str) -> None:
        process = self._process
        try:
            await response_of(is_serving(process.wiring.channel(role), timeout_s=RESPONSE_TIMEOUT_S))
        except RostraError as error:
            self._unreached[role] = str(error)
        else:
            del self._unreached[role]
            return
        if role == "catalog" and self._hub is not None and self._hub.health.has_reached_own_catalog:  # reached at another of its addresses
            del self._unreached[role]
        elif f"upstreams.{role}" not in process.reloader.loaded.given and process.path is not None:
            processes = self._node.listed()
            other = _running(processes).get(role)
            if other is not None and self._cannot_work(role, processes) and not await on_disk(_has_run_in, process.path, role):
                raise RostraError(
                    f"-{role} is missing: {role} runs on {other.host} with a different data directory. {_advice(role, other)}"
                )

    def _cannot_work(self, role: str, processes: Sequence[NodeProcess]) -> bool:
        """Whether this process must exit because it cannot reach ``role``.

        Only a catalog without consensus is entirely useless. Other processes work in part, so they exit only on a server whose consensus
        has its own host.
        """
        run = self._process.settings.roles.run
        if role == "consensus":
            return "catalog" in run
        consensus = _running(processes).get("consensus")
        host = "" if consensus is None else reachable_ip(consensus.advertise_address)
        return role == "catalog" and bool(host) and not same_host(host, self._process.identity.address)

    def _lacks_cluster(self) -> bool:
        """Whether this process runs Raft separately from gossip, and has not joined a cluster yet."""
        is_raft_apart = not self._process.settings.etcd.is_on and not self._process.wiring.is_here("gossip")
        return is_raft_apart and self._engine is not None and not self._engine.view.cluster_id

    def _warn(self, *, is_early: bool) -> None:
        for role in self._expected():
            log.warning("waiting for %s", role, extra={"reason": self._unreached[role], "advice": self._how_to_reach(role)})
        if self._lacks_cluster():
            advice = (
                "Check -retry-join on the gossip process. For a new cluster, gossip and consensus both need -bootstrap-expect or -bootstrap"
            )
            if self._process.settings.server.voters_expected:
                advice = "Check that gossip is running, and see the last line that begins with 'bootstrap is waiting'"
            awaits_others = is_early and self._process.settings.server.voters_expected > 1
            log.log(logging.INFO if awaits_others else logging.WARNING, "waiting for a cluster", extra={"advice": advice})


def advice_to_reach(role: str, loaded: Loaded, other: NodeProcess | None = None) -> str:
    """Returns what to check if a service does not respond. ``other`` is its process, if gossip lists one."""
    roles, reported = loaded.settings.roles, "" if other is None else f". It reports the address {other.address}"
    if roles.dev_dir:
        same = f"as the same user ({os.geteuid()}) and with the same TMPDIR"
        return f"run rostra {role} -dev {same}, so that it uses {roles.dev_dir}{reported}"
    if f"upstreams.{role}" not in loaded.given:
        return _advice(role, other)
    address = ",".join(getattr(roles, role))
    listens = "uses that socket's directory" if address.startswith("unix:") else "has a -grpc-addr that this host can reach (:: for IPv6)"
    return f"no response from {address}: check the address, and that {role} is running and {listens}{reported}"


def _running(processes: Sequence[NodeProcess]) -> Mapping[str, NodeProcess]:
    up = (ProcessState.RUNNING.value, ProcessState.WAITING.value)
    return {role: each for each in processes if each.state in up for role in each.roles}


def _has_run_in(directory: Path, role: str) -> bool:
    """Whether the role has ever run in this directory. A process creates its lock file before it reports to gossip, and never deletes
    it."""
    return (directory / f"{role}.lock").exists() or (directory / f"{role}.sock").is_symlink()


def _advice(role: str, other: NodeProcess | None) -> str:
    if other is None:
        return (
            f"Start {role}. "
            f"If it uses a different data directory, start it with -grpc-addr, and pass that address to this process as -{role}"
        )
    if not (address := tcp_address(other)):
        return f"Start {role} with -grpc-addr, and pass that address to this process as -{role}"
    return f"Start this process with -{role} {address}"
