"""Raises the command level of the log in etcd when a command first needs a higher one (docs/design/versions.md).

The level is the version of the command format that every server must understand. Each batch records it, so a server that joins at the
same moment never applies a command that it does not understand: it exits with a message instead.
"""

from rostra.consensus.etcd.access import Access
from rostra.consensus.etcd.keys import Cluster, decode_record, encode_record
from rostra.consensus.etcd.methods import get, is_unchanged, put, transaction
from rostra.consensus.etcd.state import State
from rostra.errors import NotReady, TooOld, Unsupported
from rostra.version import OLDEST_LEVEL, too_old_message


async def raise_level(state: State, access: Access, level: int, supported_level: int) -> None:
    """Sets the level of the log to ``level`` if every running server understands it. Otherwise raises ``Unsupported``."""
    while level > state.level:
        if state.cluster is None:
            raise NotReady("this server has not read the log in etcd yet")
        if level > supported_level:
            raise Unsupported(f"command level {level} is not supported: this server supports only level {supported_level}")
        for server in state.servers.values():
            if server.level < OLDEST_LEVEL:
                raise TooOld(too_old_message(f"server {server.name}"))
            if server.level < level:
                raise Unsupported(f"command level {level} is not supported: server {server.name} supports only level {server.level}")
        cluster = Cluster(state.cluster.id, level, state.cluster.denies_by_default)
        key = state.keys.cluster
        request = transaction([is_unchanged(key, state.cluster_revision)], [put(key, encode_record(cluster))], [get(key)])
        response = await access.txn(request)
        if response.succeeded:
            state.cluster_changed(cluster, response.header.revision)
        elif not response.responses[0].response_range.kvs:
            raise NotReady("the log in etcd has lost its cluster ID")
        for kv in response.responses[0].response_range.kvs:  # another server was faster
            found = decode_record(kv, Cluster)
            if found.id != cluster.id:
                raise NotReady("the cluster ID of the log in etcd has changed")
            state.cluster_changed(found, kv.mod_revision)
