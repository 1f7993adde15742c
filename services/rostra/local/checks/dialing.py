"""Opens the connections of checks. A name lookup that hangs delays no other check. Errors have Consul's texts."""

import asyncio
import contextlib
import errno
import ipaddress
import os
import socket
import ssl
from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import Struct, field

from rostra.common.files.disk_threads import on_disk
from rostra.common.model.addresses import host_port
from rostra.common.model.runners import NOT_ALLOWED
from rostra.common.model.virtual_nodes import LOOPBACK, is_loopback
from rostra.common.net.client_tls import OwnTls, accept_old_services, client_context
from rostra.common.net.name_lookup import NameLookup
from rostra.connecting.rules import in_order
from rostra.connecting.streams import Streams, race

SERVICE_PORTS: Final = {"domain": 53, "ftp": 21, "http": 80, "https": 443, "imap": 143, "imaps": 993, "ldap": 389, "smtp": 25, "ssh": 22}
"""Port names that work without /etc/services, which small images lack (IANA's registry)."""


class DialError(Exception):
    """The connection failed. The text is the check's output."""


class NotPermitted(Exception):
    """The dialer may not connect to the address. This is not a ``DialError``, because it says nothing about the health of the service."""


class Tls(Struct, frozen=True):
    """Settings of a TLS connection. If ``server_name`` is empty, the host name is used."""

    verify: bool = True
    server_name: str = ""
    protocols: tuple[str, ...] = ()
    ca_file: str = ""
    """CA certificates to trust besides those of the system. An unreadable file is ignored."""
    context: ssl.SSLContext | None = None
    """Replaces the context that the dialer would create."""


class Dialer(Struct):
    """Opens connections. All checks of a node share it, with its current lookups and its TLS contexts, which are expensive to create."""

    own: OwnTls | None = None
    """The agent's certificate and CAs, if checks use them."""
    is_strict: bool = False
    """Refuses old ciphers, versions and keys, as rostra's own connections do. For connections that carry data of the cluster."""
    permits: Callable[[str], bool] | None = None
    """Returns whether an IP address may be connected to, for checks of external nodes (nodes without an agent). With None, all are
    permitted."""
    is_for_other_host: bool = False
    """Refuses loopback addresses, because the check's author means those of another host."""
    _names: NameLookup = field(default_factory=NameLookup)
    _contexts: dict[tuple[Tls, bool], ssl.SSLContext] = field(default_factory=dict)
    _loading: asyncio.Lock = field(default_factory=asyncio.Lock)

    @property
    def is_restricted(self) -> bool:
        """Whether the authors of the checks are not trusted. If so, an output must not quote the content of a response."""
        return self.permits is not None

    async def addresses(self, host: str) -> list[str]:
        """Returns the permitted IP addresses of ``host``, which may itself be one. Raises ``DialError`` or ``NotPermitted``."""
        found = await self._resolve(host)
        if self.is_for_other_host and not (found := [each for each in found if not is_loopback(each)]):
            raise NotPermitted(LOOPBACK)
        if self.permits is None:
            return found
        if permitted := list(filter(self.permits, found)):
            return permitted
        raise NotPermitted(NOT_ALLOWED + ", ".join(sorted(found)))

    async def _resolve(self, host: str) -> list[str]:
        try:
            address = ipaddress.ip_address(host.partition("%")[0])
        except ValueError:
            return await self._look_up(host)
        if address.version == 6 and address.is_unspecified:
            return [host, "127.0.0.1"]  # as in Go, [::] means this machine in both versions of IP
        return [host]

    async def connect(self, host: str, port: int, tls: Tls | None = None) -> Streams:
        """Tries the permitted addresses of ``host`` concurrently, and returns the first connection that succeeds. Raises ``DialError`` or
        ``NotPermitted``."""
        return await race(await self.addresses(host), lambda address: self._connect(address, port, host, tls), DialError)

    async def _connect(self, address: str, port: int, host: str, tls: Tls | None) -> Streams:
        try:
            if tls is None:
                return await asyncio.open_connection(address, port)
            name = (tls.server_name or (self.own.server_name if self.own is not None else "") or host).removesuffix(".")
            # OpenSSL's wildcards match no underscore, so such a name is compared below instead
            compares_name = tls.verify and "_" in name.partition(".")[0]
            context = await self._loaded_context(tls, checks_name=not compares_name)
            reader, writer = await asyncio.open_connection(address, port, ssl=context, server_hostname=name)
        except ssl.SSLError as error:
            raise DialError(reason(error)) from None
        except (OSError, EOFError) as error:
            raise DialError(f"dial tcp {host_port(address, port)}: {reason(error)}") from None
        if compares_name and not _is_valid_for(writer.get_extra_info("peercert") or {}, name):
            writer.transport.abort()
            raise DialError(f"tls: failed to verify certificate: Hostname mismatch, certificate is not valid for '{name}'.")
        return reader, writer

    async def _loaded_context(self, tls: Tls, *, checks_name: bool) -> ssl.SSLContext:
        """Like ``context``, but reads the CA files in a thread."""
        if self.own is None and tls.context is None and _context_key(tls, checks_name) not in self._contexts:
            async with self._loading:
                if _context_key(tls, checks_name) not in self._contexts:
                    await on_disk(self.context, tls, checks_name=checks_name)
        return self.context(tls, checks_name=checks_name)

    def context(self, tls: Tls, *, checks_name: bool = True) -> ssl.SSLContext:
        """Returns the TLS context for ``tls``, which is created only once. Without ``checks_name``, the caller must compare the name."""
        if self.own is not None:
            return self.own.context(is_verified=tls.verify, protocols=tls.protocols, checks_name=checks_name)
        if tls.context is not None:
            return tls.context
        key = _context_key(tls, checks_name)
        context = self._contexts.get(key)
        if context is None:
            context = client_context(is_verified=tls.verify, protocols=tls.protocols)
            context.check_hostname = tls.verify and checks_name
            if not self.is_strict:
                accept_old_services(context)
            if tls.ca_file:
                with contextlib.suppress(OSError):
                    context.load_verify_locations(tls.ca_file)
            self._contexts[key] = context
        return context

    async def _look_up(self, host: str) -> list[str]:
        try:
            infos = await self._names.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            is_unknown_host = isinstance(error, UnicodeError) or error.errno in (socket.EAI_NONAME, socket.EAI_NODATA)
            raise DialError(f"dial tcp: lookup {host}: {'no such host' if is_unknown_host else reason(error)}") from None
        # IPv4 first, as Consul prefers it for names that have both.
        return in_order(sorted(infos, key=lambda info: info[0] != socket.AF_INET))


def is_this_host(host: str) -> bool:
    """Whether this is a loopback name, or an IP address of this machine. Sends no packet."""
    if is_loopback(host):
        return True
    try:
        address = ipaddress.ip_address(host)
        with socket.socket(socket.AF_INET6 if address.version == 6 else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((host, 9))
            return ipaddress.ip_address(probe.getsockname()[0]) == address
    except OSError, ValueError:
        return False


def _context_key(tls: Tls, checks_name: bool) -> tuple[Tls, bool]:
    return Tls(tls.verify, "", tls.protocols, tls.ca_file), checks_name


def _is_valid_for(certificate: Mapping[str, Any], name: str) -> bool:
    """Whether a certificate has the name, or a wildcard for its first label (RFC 6125, section 6.4). As in OpenSSL, the common name counts
    only without DNS names, and a wildcard needs two labels after it."""
    names = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "DNS"]
    names = names or [value for part in certificate.get("subject", ()) for kind, value in part if kind == "commonName"]
    parent = name.lower().partition(".")[2]
    return any(each.lower() == name.lower() or ("." in parent and each.lower() == f"*.{parent}") for each in names)


def split_address(address: str, protocol: str = "tcp") -> tuple[str, int]:
    """Splits ``HOST:PORT``. An IPv6 address is in brackets; the port may be a name. Raises ``DialError``."""
    host, separator, port = address.rpartition(":")
    is_bracketed = host.startswith("[") and host.endswith("]")
    if ":" in host and not is_bracketed and "]" not in address:
        raise DialError(f"dial {protocol}: address {address}: too many colons in address")
    if not separator or not port or (":" in host and not is_bracketed):
        raise DialError(f"dial {protocol}: address {address}: missing port in address")
    return host.strip("[]") or "localhost", _port(port, protocol)


def _port(port: str, protocol: str) -> int:
    if port.isdecimal() and len(port) <= 5 and int(port) <= 65535:
        return int(port)
    if port.lstrip("+-").isdecimal():
        raise DialError(f"dial {protocol}: address {port}: invalid port")
    try:
        return SERVICE_PORTS.get(port.lower()) or socket.getservbyname(port, protocol)
    except OSError, UnicodeError, ValueError:
        raise DialError(f"dial {protocol}: address {protocol}/{port}: unknown port") from None


def reason(error: Exception) -> str:
    """Returns the reason of an error as Consul words it: the operating system's text in lower case."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return f"tls: {(error.reason or 'handshake failed').lower().replace('_', ' ')}"
    if isinstance(error, asyncio.IncompleteReadError | EOFError):
        return "EOF"
    if isinstance(error, OSError) and error.errno is not None and error.errno in errno.errorcode:
        call = "connect: " if isinstance(error, ConnectionRefusedError) or error.errno in _WHEN_CONNECTING else ""
        return f"{call}{os.strerror(error.errno).lower()}"
    return str(error) or type(error).__name__


_WHEN_CONNECTING: Final = frozenset({errno.ENETUNREACH, errno.EHOSTUNREACH, errno.ENOENT, errno.EACCES})
