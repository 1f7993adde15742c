"""Builds the gossip service: the LAN pool of the datacenter and, on servers, the WAN pool. A server *pins* its cluster ID by storing it as
the only one that its processes accept. The *hint* is a counter of member changes, which lets a gateway detect them without a call.

Needs:  no other service. In a secure cluster, it checks key changes with a catalog.
Ports:  ``ports.serf_lan`` (8301) and, on servers, ``ports.serf_wan`` (8302), both UDP and TCP.
Offers: GossipService.
"""

import time
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import asdict, replace

from rostra.agent.context import ProcessContext, Service
from rostra.common.access.modes import NODE_TAG
from rostra.common.admission.directory import AdmissionDirectory
from rostra.common.model.admission import ADMISSION_TAG
from rostra.common.model.identity import Identity
from rostra.common.model.servers import (
    BOOTSTRAP_TAG,
    CLIENT_ROLE,
    DEV_JOIN_TAG,
    ENGINE_TAG,
    ETCD,
    EXPECT_TAG,
    LAN_PORT_TAG,
    LOOPBACK_TAG,
    ROLE_TAG,
    SERVER_ROLE,
    WAN_PORT_TAG,
)
from rostra.common.rpc.handlers import Handlers
from rostra.common.text.durations import format_duration
from rostra.config import Settings
from rostra.config.network import host_for_agents
from rostra.config.settings import GossipTiming
from rostra.gossip.cluster_tracker import MemberProfile
from rostra.gossip.joining import FIRST_RETRY_S, RetryJoin
from rostra.gossip.pool import PoolConfig
from rostra.gossip.role import GossipRole
from rostra.gossip.serf.members import RECONNECT_TIMEOUT_TAG
from rostra.gossip.storage import PoolStorage
from rostra.gossip.swim.admission import (
    all_of,
    from_networks,
    lan_members,
    no_other_server,
    same_datacenter,
    servers_only,
    wan_members,
    within,
)
from rostra.gossip.swim.timing import DEV, LAN, WAN, Timing
from rostra.gossip.wire.keyring import decode_key
from rostra.v1.gossip_pb2_grpc import add_GossipServiceServicer_to_server
from rostra.version import VERSION
lazy from rostra.agent.admission.keys import NodeKeys
lazy from rostra.agent.upstream.any_catalog import call_catalog
lazy from rostra.common.backup.schedule import OUTDATED, TAG, BackupReport
lazy from rostra.gossip.replicated_keys import ReplicatedKeys


def build(process: ProcessContext, first_tags: Mapping[str, Mapping[str, str]]) -> Service[GossipRole]:
    """Builds the service. ``first_tags`` has the additional initial member tags for each pool."""
    settings, identity, join = process.settings, process.identity, process.settings.join
    pools = [replace(each, tags={**each.tags, **first_tags.get(each.pool, {})}) for each in pool_configs(settings, identity, process.path)]
    alone = identity.server and settings.server.voters_expected == 1 and not (join.start_join or join.retry_join)
    kept_keys = None
    if settings.admission.is_on:
        kept_keys = ReplicatedKeys(partial(call_catalog, process))
    hint = process.own_hint("gossip")
    role = GossipRole(
        identity,
        pools,
        alone=alone,
        exits_after_leave=settings.roles.run == ("gossip",),
        rng=process.rng,
        replicated_keys=kept_keys,
        on_member_change=hint.count_change,
    )
    process.wiring.follow_cluster(role.pinned_cluster)
    handlers = Handlers()
    handlers.add(add_GossipServiceServicer_to_server, role.servicer)
    return Service(role=role, parts=(hint, role), handlers=handlers, hint=hint)


def pool_configs(settings: Settings, identity: Identity, data: Path | None) -> list[PoolConfig]:
    """Returns the settings of each pool. ``data`` is the data directory, or None if nothing is stored."""
    lan = _lan(settings, identity, data)
    pools = [lan, _wan(lan, settings, identity, data)] if identity.server and settings.ports.serf_wan > 0 else [lan]
    if settings.server.stays_alone:
        return [replace(pool, admit=all_of(pool.admit, no_other_server(identity.datacenter))) for pool in pools]
    return pools


def gossip_tags(settings: Settings, identity: Identity) -> dict[str, str]:
    """Returns the Serf tags of this member. They are the same as Consul's, except that the role tag has rostra's own value."""
    tags = {
        ROLE_TAG: SERVER_ROLE if identity.server else CLIENT_ROLE,
        "dc": identity.datacenter,
        "id": identity.id,
        "build": VERSION,
        "vsn": "2",
        "vsn_min": "2",
        "vsn_max": "3",
    }
    if identity.server:
        tags["port"] = str(settings.ports.server)
        tags[WAN_PORT_TAG] = str(settings.ports.serf_wan)
        if settings.admission.issues:
            tags[ADMISSION_TAG] = f"{settings.ports.admission}:{NodeKeys(settings).authority_name()}"
        if settings.etcd.is_on:
            tags[ENGINE_TAG] = ETCD
        if settings.addresses.is_kept_on_loopback:
            tags[LOOPBACK_TAG] = "1"
        if settings.is_joining_dev:
            tags[DEV_JOIN_TAG] = str(time.time_ns() // 1_000_000)
        if settings.server.bootstrap or settings.server.bootstrap_expect == 1:
            tags[BOOTSTRAP_TAG] = "1"
        elif settings.server.bootstrap_expect > 1:
            tags[EXPECT_TAG] = str(settings.server.bootstrap_expect)
    if settings.acl.enabled:
        tags[NODE_TAG] = "report" if settings.acl.report_only else "1"
    if settings.join.advertise_reconnect_timeout_s:
        tags[RECONNECT_TIMEOUT_TAG] = format_duration(settings.join.advertise_reconnect_timeout_s)
    return tags


def awaits_cluster(process: ProcessContext) -> bool:
    """Whether this server will pin (remember and enforce) its cluster ID, but has none stored yet."""
    storage = _storage("lan", process.settings, process.path)
    return _pins_cluster(process.settings, process.identity) and not (storage is not None and storage.load_peers().pinned_cluster)


def _pins_cluster(settings: Settings, identity: Identity) -> bool:
    """Whether this server pins its cluster ID, as a server that is split across hosts does.

    A dev server does not, because it forgets its log at each restart. Nor does a server on etcd, whose cluster gets a new ID after a
    rollback.
    """
    return identity.server and settings.roles.spans_hosts and not (settings.dev or settings.etcd.is_on)


def _lan(settings: Settings, identity: Identity, data: Path | None) -> PoolConfig:
    gossip, join = settings.gossip, settings.join
    networks = within(gossip.lan_allowed_cidrs)
    voters = settings.server.voters_expected if identity.server else 0
    return PoolConfig(
        pool="lan",
        name=identity.name,
        bind_host=host_for_agents(settings.addresses.serf_lan, settings, identity),
        bind_port=settings.ports.serf_lan,
        advertise_host=identity.address,
        tags=gossip_tags(settings, identity) | _first_backup_tag(settings, identity),
        timing=_timing(DEV if settings.dev else LAN, gossip.lan, join.reconnect_timeout_s),
        keys=(decode_key(gossip.encrypt),) if gossip.encrypt else (),
        # Keys are "private" if they come only from the servers. Gossip then ignores Serf's key queries.
        has_private_keys=_has_secrets_from_log(settings),
        verify_incoming=gossip.encrypt_verify_incoming,
        verify_outgoing=gossip.encrypt_verify_outgoing,
        admit=all_of(same_datacenter(identity.datacenter), from_networks(networks)),
        in_pool=lan_members,
        networks=networks,
        start_join=join.start_join,
        retry_join=_retry(join.retry_join, join.retry_interval_s, join.retry_max, voters),
        storage=_storage("lan", settings, data),
        rejoins_after_leave=join.rejoin_after_leave,
        profile=MemberProfile(
            identity.datacenter, identity.server, is_sole_server=voters == 1, is_pinned=_pins_cluster(settings, identity)
        ),
    )


def _wan(lan: PoolConfig, settings: Settings, identity: Identity, data: Path | None) -> PoolConfig:
    """Returns the settings of the LAN pool with the changes for the WAN pool."""
    gossip, join = settings.gossip, settings.join
    networks = within(gossip.wan_allowed_cidrs)
    return replace(
        lan,
        pool="wan",
        name=f"{identity.name}.{identity.datacenter}",
        bind_host=host_for_agents(settings.addresses.serf_wan, settings, identity),
        bind_port=settings.ports.serf_wan,
        advertise_host=identity.wan_address,
        tags=gossip_tags(settings, identity) | {LAN_PORT_TAG: str(settings.ports.serf_lan)},
        timing=_timing(DEV if settings.dev else WAN, gossip.wan, join.reconnect_timeout_wan_s),
        admit=all_of(servers_only(frozenset({SERVER_ROLE})), from_networks(networks)),
        in_pool=wan_members,
        networks=networks,
        start_join=join.start_join_wan,
        retry_join=_retry(join.retry_join_wan, join.retry_interval_wan_s, join.retry_max_wan),
        storage=_storage("wan", settings, data),
        profile=MemberProfile(identity.datacenter, is_server=True, is_wan=True),
    )


def _first_backup_tag(settings: Settings, identity: Identity) -> dict[str, str]:
    """Returns the initial backup tag, which says that no backup is known until the catalog reports one.

    Without the tag, ``rostra status`` would conclude that backups are disabled.
    """
    if not (identity.server and settings.backups.to):
        return {}
    return {TAG: BackupReport(round(settings.backups.interval_s), mark=OUTDATED).tag_value}


def _has_secrets_from_log(settings: Settings) -> bool:
    """Whether the node has received the cluster secrets from the replicated log, which an epoch (generation number) above 0 shows.

    Only a verified server can send an epoch, so a holder of the gossip key cannot change the result.
    """
    credentials = AdmissionDirectory(settings.server.data_dir).read_credentials() if settings.admission.is_on else None
    return credentials is not None and credentials.epoch > 0


def _timing(profile: Timing, keys: GossipTiming, reconnect_timeout_s: float) -> Timing:
    """Returns the timing profile, overridden by the settings in ``gossip_lan`` or ``gossip_wan``."""
    return replace(profile, **asdict(keys), reconnect_timeout_s=reconnect_timeout_s)


def _retry(addresses: Sequence[str], interval_s: float, attempts: int, voters: int = 0) -> RetryJoin | None:
    """Returns the retry settings, or None without addresses. ``voters`` is the number of servers that this member needs to bootstrap."""
    interval_s = interval_s if interval_s > 0 else FIRST_RETRY_S
    return RetryJoin(addresses, interval_s, attempts, may_stay_alone=voters == 1, awaits_others=voters > 1) if addresses else None


def _storage(pool: str, settings: Settings, data: Path | None) -> PoolStorage | None:
    return PoolStorage(data / "gossip", pool, keeps_keys=not settings.gossip.disable_keyring_file) if data is not None else None
