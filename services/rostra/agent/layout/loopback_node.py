"""Stops a DNS or gateway process that would offer the network a loopback address that nobody has chosen."""

from ipaddress import ip_address

from rostra.common.model.identity import Identity
from rostra.common.model.servers import LOOPBACK_TAG
from rostra.common.role_clients.gossip import GossipClient
from rostra.config import Settings
from rostra.errors import ConfigError, PermissionDenied


async def require_reachable_node(settings: Settings, identity: Identity, gossip: GossipClient) -> None:
    """Raises ``ConfigError`` if this process serves the network, but gossip, which does not know that, has kept the node on loopback
    (``rostra.config.lone_server``). Raises another ``RostraError`` if gossip does not respond."""
    if not (settings.addresses.serves_network and identity.server and identity.address and ip_address(identity.address).is_loopback):
        return
    try:
        members, _ = await gossip.list_members(name=identity.name)
    except PermissionDenied:  # only a gossip port on TCP asks for a token, and such a node is never kept on loopback
        return
    if any(LOOPBACK_TAG in each.tags for each in members):
        advice = "give gossip the same -client, or an address with -bind"
        raise ConfigError([f"-client: this process serves other machines, but its node has the address {identity.address}: {advice}"])
