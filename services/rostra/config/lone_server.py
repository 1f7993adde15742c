"""Rules for a server without TLS and without a gossip key, whose ports for other agents cannot authenticate anybody
(docs/reference/security.md#servers-without-a-gossip-key-or-tls). A *lone* server is one that elects itself."""

import os
from collections.abc import Collection
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.earlier_data import has_earlier_data
from rostra.common.files.shared_directory import is_inside_consul_directory
from rostra.common.model.known_peers import KnownPeers, PeersFile
from rostra.common.net.listening import UNIX
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics

LOOPBACK: Final = "127.0.0.1"
ORIGIN: Final = "lone server"
_JOIN_PATHS: Final = ("retry_join", "start_join")
_NETWORK_PATHS: Final = (
    *_JOIN_PATHS,
    *("retry_join_wan", "start_join_wan", "serf_lan", "serf_wan", "grpc_addr"),
    *(f"advertise_addr{pool}{version}" for pool in ("", "_wan") for version in ("", "_ipv4", "_ipv6")),
    *(f"{section}ca_{kind}" for section in ("", "tls.defaults.", "tls.internal_rpc.") for kind in ("file", "path")),
)
"""The settings that show that other machines take part."""
_CLIENT_PORTS: Final = {"http": "gateway", "https": "gateway", "grpc": "gateway", "dns": "dns"}
_ADD_KEY: Final = 'add encrypt = "KEY" to every agent, with one key from rostra keygen. Safer: create a secure cluster with rostra init'


def keep_on_loopback(merged: Merged, diagnostics: Diagnostics, *, voters_expected: int, spans_hosts: bool) -> None:
    """Binds a lone server to the loopback address if its configuration shows no other machine. Otherwise its server port would offer the
    network what its API offers only to this machine. Must run after the templates are expanded, and before addresses are derived."""
    values = merged.values
    is_lone = values["server"] and "gossip" in values["roles"] and _is_lone(merged, voters_expected)
    if not is_lone or not values["data_dir"] or merged.origins["bind_addr"] != "default" or spans_hosts or diagnostics.is_partial:
        return
    if (
        diagnostics.bad_paths
        or any(values[path] for path in _NETWORK_PATHS)
        or _has_gossip_key(merged)
        or serves_network(merged, ("gateway", "dns"))
    ):
        return
    diagnostics.note(f"A lone server listens only on {LOOPBACK}, unless it knows other machines. To let them join, set bind_addr.")
    if not _awaits_import(merged) and not _knows_other_machines(merged):
        merged.derive("bind_addr", LOOPBACK, ORIGIN)
        diagnostics.warn("-bind", f"this server listens only on {LOOPBACK}, like its API: to let other machines join, add -bind=ADDRESS")


def guard_tokens(merged: Merged, diagnostics: Diagnostics, *, voters_expected: int) -> bool:
    """Returns whether this server must refuse all others. A server that joins receives the Raft log with every token, so ACLs protect
    nothing if anybody may join. Reports a problem unless the server is lone. Must run after ``resolve_access``."""
    values = merged.values
    denies = values["acl.enabled"] and values["acl.default_policy"] == "deny" and not values["acl.report_only"]
    if not (denies and values["server"] and "gossip" in values["roles"]) or diagnostics.is_partial or diagnostics.bad_paths:
        return False
    has_secret = bool(values["tls.internal_rpc.cert_file"]) or _has_gossip_key(merged)
    if has_secret or ip_address(values["serf_lan"]).is_loopback:
        return False
    if (_is_lone(merged, voters_expected) or _has_bootstrapped(merged, voters_expected)) and not _knows_other_servers(merged):
        diagnostics.warn("encrypt", f"this server accepts no second server, which would receive all tokens. To allow one, {_ADD_KEY}")
        return True
    diagnostics.problem("encrypt", f"without a gossip key or TLS, anybody can join as a server and read all tokens: {_ADD_KEY}")
    return False


def _is_lone(merged: Merged, voters_expected: int) -> bool:
    joins = any(merged.values[path] for path in _JOIN_PATHS)
    return not joins if merged.values["consensus_engine"] == "etcd" else voters_expected == 1  # on etcd, every server can lead alone


def _has_bootstrapped(merged: Merged, voters_expected: int) -> bool:
    """Whether the server has a cluster, and no flag that finds other servers. ``-bootstrap`` is needed only for the first start."""
    return not (voters_expected or any(merged.values[path] for path in _JOIN_PATHS)) and bool(_peers(merged, "lan").cluster)


def serves_network(merged: Merged, roles: Collection[str]) -> bool:
    """Whether a port that one of the roles opens for applications would listen on a network address."""
    values = merged.values
    listeners = [name for name, role in _CLIENT_PORTS.items() if role in roles and values[f"ports.{name}"] > 0]
    addresses = (address for name in listeners for address in values[f"addresses.{name}"] or values["client_addr"])
    return any(not address.startswith(UNIX) and not ip_address(address).is_loopback for address in addresses)


def _has_gossip_key(merged: Merged) -> bool:
    values, directory = merged.values, Path(merged.values["data_dir"])
    if values["encrypt"] or not values["data_dir"] or values["disable_keyring_file"]:
        return bool(values["encrypt"])
    return os.path.exists(directory.parent / "serf" / "local.keyring" if _awaits_import(merged) else directory / "gossip" / "lan.keyring")


def _awaits_import(merged: Merged) -> bool:
    """Whether the gossip keys and the peers are still only in Consul's files."""
    directory = Path(merged.values["data_dir"])
    return is_inside_consul_directory(directory) and not os.path.exists(directory)


def _peers(merged: Merged, pool: str) -> KnownPeers:
    directory = merged.values["data_dir"]
    with suppress(OSError, ValueError, msgspec.DecodeError):  # gossip reports an unreadable file
        if directory:
            return msgspec.json.decode(Path(directory, "gossip", f"{pool}.peers").read_bytes(), type=PeersFile).peers
    return KnownPeers()


def _knows_other_machines(merged: Merged) -> bool:
    return any(_peers(merged, pool).knows_other_machines for pool in ("lan", "wan"))


def _knows_other_servers(merged: Merged) -> bool:
    """Whether the server has been one of several. Only the WAN pool's file tells servers from clients."""
    values = merged.values
    if values["ports.serf_wan"] <= 0:
        return bool(_peers(merged, "lan").members) and has_earlier_data(Path(values["data_dir"]))
    return any(name.endswith(f".{values['datacenter']}") for name in _peers(merged, "wan").members)
