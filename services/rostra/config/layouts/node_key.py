"""Validates ``-node-key-file``, and derives the node's identity from that key (docs/design/admission.md#a-server-on-several-hosts).

The key lets the roles of one secure server run on several hosts. Every process gets the same key, so they need no shared data directory.

*Admission* is how a node gets its certificate from a secure cluster; its *credentials* are the identity that it then stores. ``Merged``
holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed value.
``Diagnostics`` collects warnings, and *problems*, which prevent the start.
"""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from rostra.common.admission.directory import AdmissionDirectory, NodeCredentials
from rostra.common.files.shared_directory import own_directory
from rostra.common.net.listening import UNIX
from rostra.config.admission import AdmissionResult, is_pipe
from rostra.config.key import Value
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics
from rostra.config.roles import SERVER_ROLES, WITHOUT_LISTENER
from rostra.errors import RostraError
lazy from rostra.common.admission.node_key import node_id_of, read_node_key, token_of

PATH: Final = "node_key_file"


def tcp_addresses(addresses: Sequence[str]) -> list[str]:
    """Returns the addresses that are not unix sockets."""
    return [each for each in addresses if not each.startswith(UNIX)]


def resolve_node_key(merged: Merged, admitted: AdmissionResult, diagnostics: Diagnostics, *, spans_hosts: bool) -> AdmissionResult:
    """Reads the key, and derives the node ID. Must run after ``resolve_roles``. The file is not needed if the data directory already has
    the key. ``spans_hosts`` is whether each role has its own host and data directory."""
    values, credentials = merged.values, admitted.credentials
    if not (values[PATH] or (credentials is not None and credentials.shares_key)):
        return admitted
    origin = merged.origin(PATH if values[PATH] else "data_dir")
    try:
        _check_layout(merged, admitted)
        key = _read_key(values[PATH], AdmissionDirectory(own_directory(values["data_dir"])), credentials)
    except RostraError as error:
        diagnostics.problem(origin, f"{PATH}: {error}")
        return admitted
    merged.derive("node_id", node_id_of(key, values["node_name"]), PATH)
    merged.given.add("node_id")
    # Whether this process keeps its own admission files, because gossip uses another data directory.
    is_apart = bool(tcp_addresses(values["upstreams.gossip"])) and (spans_hosts or not WITHOUT_LISTENER.issuperset(values["roles"]))
    extra: dict[str, Value] = {
        "admission.node_key": key,
        "admission.is_apart": is_apart,
        "admission.known_ports": admitted.ports,
        "join.retry_join": credentials.servers if credentials is not None else (),  # the hosts of the invitation may run no gossip
    }
    expected_voters = admitted.expected_voters
    if "consensus" not in values["roles"]:  # gossip must know that it is the only server, even after it has lost its directory
        expected_voters = expected_voters or values["bootstrap_expect"]
    return admitted._replace(extra={**admitted.extra, **extra}, expected_voters=expected_voters)


def _check_layout(merged: Merged, admitted: AdmissionResult) -> None:
    """Raises ``RostraError`` if the processes could not become one server."""
    values = merged.values
    if values["auto_encrypt.tls"] or values["auto_encrypt.allow_tls"]:
        raise RostraError("with auto_encrypt, the roles of a node must share a data directory: remove one of the two settings")
    if values["consensus_engine"] == "etcd":
        raise RostraError("the roles of a secure server on etcd must share a data directory: omit the node key, or use Raft")
    if admitted.expected_voters is None or not values["server"]:
        raise RostraError("only valid on a server in a secure cluster: add -data-dir and -init-from cluster.json")
    if not values["node_name"]:
        raise RostraError("a node name is required: add -node, with the same name for each process of the server")
    if values["node_id"]:
        raise RostraError("the node ID is derived from the key: remove node_id")
    if "gossip" not in values["roles"] and SERVER_ROLES.intersection(values["roles"]) and not tcp_addresses(values["upstreams.gossip"]):
        raise RostraError("the gossip address is required: add -gossip HOST:PORT, or use -roles to run this role in the gossip process")
    if admitted.credentials is not None:
        return
    if values["init"] and not values["init_from"]:
        raise RostraError("with -init, each process would create its own CA: run rostra init, and use -init-from cluster.json")
    if "gossip" in values["roles"] and values["bootstrap_expect"] > 1 and not (values["retry_join"] or values["start_join"]):
        raise RostraError("add -retry-join with the hosts on which the other servers run gossip")


def _read_key(file: str, directory: AdmissionDirectory, credentials: NodeCredentials | None) -> bytes:
    if credentials is not None and not credentials.shares_key:
        raise RostraError(
            f"the node in {directory.data} already has its own key: omit the key file, or remove the node and use an empty directory"
        )
    stored = _stored_key(directory)
    if credentials is not None and not (file and Path(file).is_file()):
        if stored is None:
            raise RostraError(f"{directory.key} is missing or corrupt: pass this server's key with -node-key-file")
        return stored
    if is_pipe(file):
        raise RostraError(f"{file}: cannot use a pipe, because the agent reads the key more than once: save it as a file")
    key = read_node_key(Path(file))
    is_own = credentials is None or (stored == key if stored is not None else credentials.token == token_of(key, credentials.node))
    if not is_own:
        raise RostraError(
            f"the key in {directory.data} does not match {file}: use the original key. "
            "To change it, remove the node and use empty directories"
        )
    return key


def _stored_key(directory: AdmissionDirectory) -> bytes | None:
    """Returns the key in the data directory, or None if its file is missing or corrupt. The file is then written again at startup."""
    try:
        return read_node_key(directory.key)
    except RostraError:
        if directory.key.exists() and not os.access(directory.key, os.R_OK):
            raise
        return None
