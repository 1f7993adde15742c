"""Decides whether a server may start on the log that it finds in etcd (docs/design/admission.md#on-etcd).

The functions perform no I/O. They inspect the ``Store`` that results from replaying the log before the server's roles start.
"""

from collections.abc import Collection
from typing import NamedTuple

from rostra.catalog.acl.first_token import is_bootstrapped
from rostra.catalog.cluster.admitted import is_admitted_server
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import digest
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import SERF_HEALTH
from rostra.errors import Conflict


class ClusterEvidence(NamedTuple):
    """The values by which a server recognises the log of its own cluster."""

    fingerprints: Collection[bytes]
    """The fingerprints of the CAs that the server knows."""
    token: str
    """The secret of the server's invitation or token. The log keeps only the latest CAs, so this identifies a server with older files."""


def secrets_for(store: Store, known: ClusterEvidence) -> ClusterSecrets:
    """Returns the cluster secrets in a non-empty log. Raises ``Conflict`` unless the log belongs to the server's own cluster."""
    secrets = store.access.cluster_secrets
    if secrets is None:
        raise Conflict("the log belongs to a cluster that was not created with rostra init: choose another etcd.prefix")
    if not set(secrets.fingerprints) & set(known.fingerprints) and store.access.tokens.find(digest(known.token)) is None:
        raise Conflict("the log belongs to another cluster: use the files of that cluster, or choose another etcd.prefix")
    return secrets


def require_unused(store: Store, saved: ClusterSecrets) -> None:
    """Checks that a backup may bootstrap a cluster on this log.

    Raises ``Conflict`` unless the log contains only the backup's secrets, as it does after an interrupted start.
    """
    secrets = store.access.cluster_secrets
    if secrets is None or secrets.authority != saved.authority or is_bootstrapped(store):
        raise Conflict(
            "a cluster already exists, and a backup bootstraps a new one. To join that cluster, start with its cluster.json. To replace "
            "it, stop its servers and choose another etcd.prefix"
        )


def node_id_of_name(store: Store, name: str) -> str:
    """Returns the node ID that a new server with this name inherits, or an empty string if there is none.

    Raises ``Conflict`` if the name belongs to a client or to a node that was registered without an agent.
    """
    node, is_member = store.nodes.get(fold(name)), store.access.member(name) is not None
    if is_member and not is_admitted_server(store, name):
        raise Conflict(f"a client agent already uses the name {name}: choose another with -node, or run rostra node remove {name}")
    if not is_member and node is not None and (fold(name), fold(SERF_HEALTH)) not in store.checks:
        raise Conflict(f"a node named {name} is already registered in the catalog: choose another name with -node, or deregister that node")
    return node.id if is_member and node is not None else ""
