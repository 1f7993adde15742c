"""The identity of the node that a process belongs to. The process with the gossip role determines it, and the other processes get it from
there."""

from msgspec import Struct


class Identity(Struct, frozen=True):
    """A node's identity. ``id`` is a UUID. ``address`` is the advertised address."""

    name: str
    id: str
    datacenter: str
    address: str = ""
    wan_address: str = ""
    server: bool = False
