"""Whether a server may start on a log that it reads before its roles run (docs/design/admission.md#on-etcd). Pure."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from rostra.catalog.acl.first_token import has_begun
from rostra.catalog.cluster.admitted import is_admitted_server
from rostra.catalog.store.store import Store, fold
from rostra.common.model.access import digest
from rostra.common.model.admission import ClusterSecrets
from rostra.common.model.catalog import SERF_HEALTH
from rostra.errors import Conflict


class Known(NamedTuple):
    """What a server knows of its cluster."""

    fingerprints: Collection[bytes]
    """Those of its certificate authorities."""
    token: str
    """The secret of its invitation or its record. The log keeps only the last authorities, so an old file is recognised by this."""


def secrets_for(store: Store, known: Known) -> ClusterSecrets:
    """The secrets in a log that is not empty. Raises ``Conflict`` unless it is the log of the known cluster."""
    secrets = store.access.cluster_secrets
    if secrets is None:
        raise Conflict("it is the log of a cluster that did not begin with rostra init: choose another etcd.prefix")
    if not set(secrets.fingerprints) & set(known.fingerprints) and store.access.tokens.find(digest(known.token)) is None:
        raise Conflict("it is the log of another cluster: use the files of that cluster, or choose another etcd.prefix")
    return secrets


def require_unused(store: Store, saved: ClusterSecrets) -> None:
    """For a start from a backup. Raises ``Conflict`` unless the log has only the backup's secrets, which an interrupted start leaves."""
    secrets = store.access.cluster_secrets
    if secrets is None or secrets.authority != saved.authority or has_begun(store):
        raise Conflict(
            "it has a cluster already, and a backup bootstraps a new one. To join that cluster, start with its cluster.json. To replace "
            "it, stop its servers and choose another etcd.prefix"
        )


def node_id_of_name(store: Store, name: str) -> str:
    """The node ID that a new server takes over with this name; empty if there is none. Raises ``Conflict`` if the name is not a
    server's to take."""
    node, is_member = store.nodes.get(fold(name)), store.access.member(name) is not None
    if is_member and not is_admitted_server(store, name):
        raise Conflict(f"a client has the name {name}: choose another with -node, or run rostra node remove {name}")
    if not is_member and node is not None and (fold(name), fold(SERF_HEALTH)) not in store.checks:
        raise Conflict(f"the catalog has a node with the name {name}: choose another with -node, or deregister that node")
    return node.id if is_member and node is not None else ""
