"""Builds the consensus service.

Needs:  gossip, to find the other servers.
Ports:  ``ports.server`` (8300), which ``rostra.agent.listeners`` opens, because it also serves the catalog to client agents.
Offers: ConsensusService, and RaftService unless the log is on etcd.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from rostra.agent.compose.first_index import first_index_of
from rostra.agent.context import ProcessContext, Service
from rostra.agent.process import Role
from rostra.common.listener.refused_peers import RefusedPeers
from rostra.common.model.addresses import host_port
from rostra.common.model.commands import check_proposal, is_key_write
from rostra.common.model.consensus import InProcessLog
from rostra.common.role_clients.gossip import GossipClient
from rostra.common.rpc.handlers import Handlers
from rostra.config.network import announced_host
from rostra.v1.consensus_pb2_grpc import add_ConsensusServiceServicer_to_server
from rostra.v1.raft_pb2_grpc import add_RaftServiceServicer_to_server
lazy from rostra.agent.admission.joining_node import LateAdmission
lazy from rostra.agent.compose.etcd import build_on_etcd
lazy from rostra.consensus.core.timing import scaled_timing
lazy from rostra.consensus.etcd.role import EtcdRole
lazy from rostra.consensus.raft.role import ConsensusRole, ConsensusSettings

if TYPE_CHECKING:  # a process imports only the backend that it uses
    from rostra.agent.compose.etcd import EtcdFiles


def build(process: ProcessContext, members: GossipClient) -> Consensus:
    settings, handlers = process.settings, Handlers()
    role: ConsensusRole | EtcdRole
    helpers: Sequence[Role] = ()
    in_process_log = files = None
    if settings.etcd.is_on:
        role, files = build_on_etcd(process, members)
    else:
        role, helpers = _build_on_raft(process, members)
        in_process_log = role.consensus
        handlers.add(add_RaftServiceServicer_to_server, role.raft_servicer)
    handlers.add(add_ConsensusServiceServicer_to_server, role.servicer)
    refused = [RefusedPeers(settings.ports.server, settings.addresses.bind)] if settings.ports.server > 0 else []
    return Consensus(role=role, parts=(*helpers, role, *refused), handlers=handlers, in_process_log=in_process_log, etcd_files=files)


class Consensus(Service["ConsensusRole | EtcdRole"], frozen=True, kw_only=True):
    in_process_log: InProcessLog | None
    """Direct calls to the Raft log, for a catalog in this process."""
    etcd_files: EtcdFiles | None


def _build_on_raft(process: ProcessContext, members: GossipClient) -> tuple[ConsensusRole, Sequence[Role]]:
    """Returns the service, and the parts that start before it."""
    # Only a server that started from ``cluster.json`` has the servers' invitation among its first tokens.
    settings, identity, first_tokens = process.settings, process.identity, process.settings.admission.first_tokens
    has_cluster_file = first_tokens is not None and bool(first_tokens.server_invitation)
    raft = ConsensusSettings(
        timing=scaled_timing(settings.server.raft_multiplier),
        directory=process.path / "consensus" if process.path is not None and not settings.dev else None,
        expect=settings.server.voters_expected,
        searches_first=_may_know_servers(process),
        was_admitted=settings.admission.is_on and not (has_cluster_file or settings.server.voters_expected),
        is_dev=settings.dev,
        first_index=first_index_of(settings),
        server_address=host_port(announced_host(settings, identity), settings.ports.server),
        snapshot_threshold=settings.server.raft_snapshot_threshold,
        snapshot_interval_s=settings.server.raft_snapshot_interval_s,
        trailing_logs=settings.server.raft_trailing_logs,
        check_command=check_proposal,
        is_key_write=is_key_write,
        remembered_cluster=process.wiring.cluster,
    )
    # The hint is a change counter that a gateway in another process reads from shared memory.
    hint = None if process.wiring.is_here("gateway") else process.own_hint("consensus")
    role = ConsensusRole(identity, raft, members, process.wiring.connector, process.rng, hint)

    def restart_to_join(addresses: Sequence[str]) -> None:
        """Restarts with the same node ID, because the other cluster's catalog may already have it under this node's name."""
        process.stop(f"-node-id={identity.id}", *(f"-retry-join={address}" for address in addresses))

    helpers: list[Role] = [hint] if hint else []
    if settings.is_joining_dev and {"gossip", "catalog"}.issubset(settings.roles.run):
        helpers.append(role.build_dev_merge(restart_to_join))
    if has_cluster_file:
        helpers.append(LateAdmission(settings, lambda: bool(role.consensus.core.cluster_id)))
    return role, helpers


def _may_know_servers(process: ProcessContext) -> bool:
    """Whether gossip may show an existing cluster. It cannot if it starts in this process, without join addresses or stored peers."""
    settings = process.settings
    has_run_before = process.path is not None and any(process.path.glob("gossip/*peers*"))
    may_have_members = not settings.dev and (has_run_before or not process.wiring.is_here("gossip"))
    return bool(settings.join.start_join or settings.join.retry_join) or may_have_members
