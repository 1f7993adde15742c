"""Access control for the default gRPC port of ``rostra ROLE -dev``.

Without ACLs, this port offers the same methods as ``-grpc-addr``. But the operator did not ask for it, and the node's roles use their unix
sockets instead. Once any of them enforces ACLs, the port therefore trusts no caller as a role, and requires a token.
"""

from typing import Any, Final

from rostra.agent.context import ProcessContext
from rostra.agent.listeners.authorizer import ListenerAuthorizer
from rostra.common.access.levels import Level, Resource
from rostra.common.files.disk_threads import on_disk
from rostra.common.listener.gate import Authorizers, PeerStatus, guarded
from rostra.common.listener.who_may_call import ListenerKind, Only, Peer, Permission, offered
from rostra.common.rpc.handlers import Handlers
from rostra.config.layouts.dev_node import ACL_MARKER

READ_NODES: Final = Permission(Resource.NODE, Level.READ)
MANAGE: Final = Permission(Resource.ACL, Level.WRITE)


def dev_port_methods(process: ProcessContext, authorizer: ListenerAuthorizer) -> Handlers:
    """Returns the guarded methods. ``authorizer`` also detects the ACLs of a cluster that this node has joined."""
    assert process.path is not None
    marker, handlers = process.path / ACL_MARKER, process.wiring.handlers

    async def standing(peer: Peer, context: Any) -> PeerStatus:
        return PeerStatus.NO if authorizer.is_on or await on_disk(marker.exists) else PeerStatus.FOR_NOW

    rules = dict(offered(ListenerKind.ROLE_PORT))
    for path, handler in handlers.methods.items():
        if isinstance(rule := rules.get(path), Only) and rule.or_token is None and not handler.stream_stream:
            rules[path] = Only(rule.peer, READ_NODES if rule.peer is Peer.AGENT else MANAGE)
    return guarded(handlers, ListenerKind.ROLE_PORT, Authorizers(standing, ListenerAuthorizer(process, is_known_on=True)), rules)
