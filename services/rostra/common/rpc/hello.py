"""Builds and checks the ``Hello``, the first message that each side sends on a stream: protocol range, cluster, node, role and access
control mode."""

from typing import Final

from rostra.common.access.modes import AccessMode
from rostra.common.model.identity import Identity
from rostra.errors import Conflict, RostraError
from rostra.v1 import common_pb2
from rostra.version import TOO_OLD, too_old_message

PROTOCOL_MIN: Final = 1
PROTOCOL_MAX: Final = 2
"""Both versions have the same messages. Version 2 only proves that the sender is newer than 0.12."""


def make_hello(
    identity: Identity, role: str, cluster_id: str = "", datacenter: str = "", *, access: AccessMode = AccessMode.UNKNOWN
) -> common_pb2.Hello:
    """Returns the first message of a stream. ``cluster_id`` is empty if the sender does not know it. ``datacenter`` is the target of the
    stream."""
    node = common_pb2.NodeIdentity(name=identity.name, id=identity.id, datacenter=identity.datacenter)
    return common_pb2.Hello(
        protocol_min=PROTOCOL_MIN,
        protocol_max=PROTOCOL_MAX,
        cluster_id=cluster_id,
        node=node,
        role=role,
        datacenter=datacenter,
        access=common_pb2.AccessMode.ValueType(access.value),
    )


def check_hello(hello: common_pb2.Hello, cluster_id: str = "") -> None:
    """Raises ``Conflict`` if the peer has no common protocol version, or belongs to another cluster. An empty cluster ID matches any."""
    if hello.protocol_min > PROTOCOL_MAX or hello.protocol_max < PROTOCOL_MIN:
        raise Conflict(
            f"{describe(hello)} supports protocol versions {hello.protocol_min} to {hello.protocol_max}, but this node supports "
            f"{PROTOCOL_MIN} to {PROTOCOL_MAX}"
        )
    if cluster_id and hello.cluster_id and hello.cluster_id != cluster_id:
        raise Conflict(f"{describe(hello)} belongs to cluster {hello.cluster_id}, but this node belongs to cluster {cluster_id}")


def may_be_too_old(hello: common_pb2.Hello) -> bool:
    """Whether the sender runs 0.12 or an older version. The Hello does not tell these apart."""
    return hello.protocol_max == 1


def may_run_local(hello: common_pb2.Hello, node: Identity) -> bool:
    """Whether the sender may be the process with the local role of ``node``. An old process does not say, so any of them may be."""
    is_of_node = hello.node.datacenter == node.datacenter and (hello.node.id == node.id or hello.node.name == node.name)
    return is_of_node and (hello.runs_local or may_be_too_old(hello))


def version_note(error: RostraError | TimeoutError) -> str:
    """Returns a suffix for the text of an error that ``error`` has caused. It is empty unless a server was refused as too old."""
    return f": {too_old_message('the server')}" if TOO_OLD in str(error) else ""


def describe(hello: common_pb2.Hello) -> str:
    """Returns a short description of the peer, for errors and logs."""
    return f"{hello.role or 'peer'} of node {hello.node.name or 'unknown'}"
