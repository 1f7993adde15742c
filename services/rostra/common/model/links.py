"""Links, through which one cluster (the reader) discovers the services of another (the provider). This module has the reader's record of a
link, and the commands that change it (docs/design/admission.md#links-between-secure-clusters)."""

import enum
import re
from typing import Final

from msgspec import Struct
from msgspec.structs import asdict

from rostra.common.model.addresses import host_port, reachable_ip
from rostra.v1 import command_pb2

LINK_LEVEL: Final = 7
MAX_OUTGOING_LINKS: Final = 16
"""The default of ``limits.max_outgoing_links``."""
MAX_ADDRESSES: Final = 16
"""The limit for each list of addresses or hosts in a link."""
MAX_REASON_LENGTH: Final = 300
DNS_LABEL: Final = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"


class ClusterLink(Struct, frozen=True):
    """The reader's stored record of a link. The fields are described at ``ClusterLink`` in command.proto."""

    name: str
    id: str
    private_key: str
    member: str
    datacenter: str
    server_name: str
    authorities: tuple[str, ...]
    issuers: tuple[str, ...] = ()
    servers: tuple[str, ...] = ()
    hosts: tuple[str, ...] = ()
    create_index: int = 0
    modify_index: int = 0

    def __repr__(self) -> str:
        return f"ClusterLink({self.name!r})"


class SetLink(Struct, frozen=True):
    """Stores a link if the current one with its name has the modify index ``replaced_index``. With 0, the name must be unused."""

    link: ClusterLink
    replaced_index: int = 0


class RemoveLink(Struct, frozen=True):
    """Removes a link. An unknown name is ignored."""

    name: str


class LinkState(enum.StrEnum):
    """The state of a link at one server of the reader."""

    UP = "up"
    DOWN = "down"
    REFUSED = "refused"


class LinkStatus(Struct, frozen=True, kw_only=True):
    """A link as the reader's API shows it, without its secrets."""

    name: str
    member: str
    datacenter: str
    state: LinkState
    error: str
    last_contact_ns: int
    """The Unix time of the last contact, or 0 if this server has had none since it started."""
    fingerprint: str
    """The SHA-256 of the provider's current CA certificate, in hexadecimal."""
    servers: tuple[str, ...]


def is_host(text: str) -> bool:
    """Whether the text is a host name, or an IP address without a zone."""
    if ":" in text:
        return "%" not in text and bool(reachable_ip(text))
    return len(text) <= 253 and re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", text, re.ASCII) is not None


def is_address(text: str) -> bool:
    """Whether the text is ``HOST:PORT``."""
    host, _, port = text.rpartition(":")
    host = host.strip("[]")
    is_port = re.fullmatch(r"[0-9]{1,5}", port) is not None and 0 < int(port) < 65536
    return is_port and is_host(host) and text == host_port(host, port)


def printable(text: str) -> str:
    """Makes the provider's text safe for logs and terminals."""
    return "".join(each if each.isprintable() else " " for each in text[:MAX_REASON_LENGTH])


def link_to_proto(link: ClusterLink) -> command_pb2.ClusterLink:
    return command_pb2.ClusterLink(**asdict(link))


def link_from_proto(message: command_pb2.ClusterLink) -> ClusterLink:
    fields = {name: getattr(message, name) for name in ClusterLink.__struct_fields__}
    fields |= {name: tuple(fields[name]) for name in ("authorities", "issuers", "servers", "hosts")}
    return ClusterLink(**fields)


def set_link_to_proto(command: SetLink) -> command_pb2.SetLink:
    return command_pb2.SetLink(link=link_to_proto(command.link), replaced_index=command.replaced_index)


def set_link_from_proto(message: command_pb2.SetLink) -> SetLink:
    return SetLink(link_from_proto(message.link), message.replaced_index)


def remove_link_to_proto(command: RemoveLink) -> command_pb2.RemoveLink:
    return command_pb2.RemoveLink(name=command.name)


def remove_link_from_proto(message: command_pb2.RemoveLink) -> RemoveLink:
    return RemoveLink(message.name)
