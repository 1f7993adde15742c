"""The node that a process belongs to. The process with the gossip role decides it, and the other processes ask that one."""

from __future__ import annotations

from msgspec import Struct


class Identity(Struct, frozen=True):
    """A node's identity. ``id`` is a UUID. ``address`` is the advertised address."""

    name: str
    id: str
    datacenter: str
    address: str = ""
    wan_address: str = ""
    server: bool = False
