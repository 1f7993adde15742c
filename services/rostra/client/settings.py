"""Where the agent is and how to speak to it: arguments of ``Client``, else the environment variables that Consul's and rostra's commands
read (``CONSUL_HTTP_ADDR`` and so on)."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlsplit

from rostra.client.errors import BadSetting

if TYPE_CHECKING:
    import ssl

ADDRESS: Final = "127.0.0.1:8500"


@dataclass(frozen=True, kw_only=True)
class Settings:
    """An empty field means that of the environment, and without one the default. An argument goes before a variable, and a token in a file
    before one that is given."""

    address: str = ""
    token: str = field(default="", repr=False)
    token_file: str = ""
    datacenter: str = ""
    timeout: float
    answer_size_max: int
    ca_file: str = ""
    ca_path: str = ""
    client_cert: str = ""
    client_key: str = ""
    tls_server_name: str = ""
    environ: Mapping[str, str] = field(default_factory=lambda: os.environ, repr=False)

    @cached_property
    def agent(self) -> Agent:
        address = self.address or self.environ.get("CONSUL_HTTP_ADDR") or ADDRESS
        return Agent.of(address, is_tls_asked_for=_says_yes(self.environ.get("CONSUL_HTTP_SSL", "")))

    def read_token(self) -> str:
        """Reads the file again each time: tokens are replaced while programs run."""
        for path, text in ((self.token_file, self.token), (self._variable("TOKEN_FILE"), self._variable("TOKEN"))):
            token = _content(path) if path else ""
            if token := token or text:
                if not token.isprintable() or not token.isascii():
                    raise BadSetting("token: it has a line end or another character that no token has")
                return token
        return ""

    def basic_auth(self) -> str:
        return self._variable("AUTH")

    def tls(self) -> ssl.SSLContext | None:
        """None without TLS. Trusts the given authorities, else those of the system."""
        if not self.agent.is_tls:
            return None
        import ssl

        ca_file, ca_path = self.ca_file or self._tls("CACERT"), self.ca_path or self._tls("CAPATH")
        certificate, key = self.client_cert or self._tls("CLIENT_CERT"), self.client_key or self._tls("CLIENT_KEY")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        # As rostra.client_tls, which says why: the same certificates are good on every version of Python, and each given one is trusted.
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
        if not _says_yes(self.environ.get("CONSUL_HTTP_SSL_VERIFY", "true")):
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        try:
            if ca_file:
                context.load_verify_locations(ca_file)
            for path in _files(ca_path):
                with suppress(OSError):  # other files may be there too
                    context.load_verify_locations(path)
            if not ca_file and not ca_path:
                context.load_default_certs()
            if certificate:
                context.load_cert_chain(certificate, key or None)
        except OSError as error:
            files = ", ".join(filter(None, (ca_file, ca_path, certificate, key)))
            raise BadSetting(f"cannot load the TLS files {files}: {error.strerror or error}") from error
        return context

    @property
    def server_name(self) -> str:
        """The name that the agent's certificate must have."""
        return self.tls_server_name or self._tls("TLS_SERVER_NAME") or self.agent.host

    def _variable(self, name: str) -> str:
        return self.environ.get(f"CONSUL_HTTP_{name}", "")

    def _tls(self, name: str) -> str:
        return self.environ.get(f"CONSUL_{name}", "")


@dataclass(frozen=True)
class Agent:
    """Where it listens. ``prefix`` is a path before ``/v1``, for agents behind a proxy."""

    url: str
    host: str
    port: int
    prefix: str
    is_tls: bool
    socket_path: str = ""

    @classmethod
    def of(cls, address: str, *, is_tls_asked_for: bool = False) -> Agent:
        """Reads ``host:port``, ``http://``, ``https://`` or ``unix://``. Where TLS is asked for, ``http://`` means ``https://``: a token
        must not go out in clear text."""
        scheme, separator, rest = address.partition("://")
        if not separator:
            scheme, rest = "http", address
        if scheme == "unix":
            return cls(address, "localhost", 80, "", False, rest)
        if "@" in rest.partition("/")[0]:  # not quoted: it has a password
            raise BadSetting("address: expected HOST:PORT, without a user or password")
        if scheme not in ("http", "https"):
            raise BadSetting(f"address {address}: unknown protocol {scheme!r}")
        is_tls = scheme == "https" or is_tls_asked_for
        parts = urlsplit(f"//{rest}")
        try:
            host, port = parts.hostname or "", parts.port or (443 if is_tls else 80)
        except ValueError as error:
            raise BadSetting(f"address {address}: {error}") from None
        if not host:
            raise BadSetting(f"address {address}: expected HOST:PORT")
        prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        return cls(f"{'https' if is_tls else 'http'}://{parts.netloc}{prefix}", host, port, prefix, is_tls)

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def _content(path: str) -> str:
    try:
        with open(path, encoding="utf-8-sig") as file:
            return file.read().strip()
    except (OSError, UnicodeError) as error:
        raise BadSetting(f"cannot read the token file {path}: {error}") from error


def _files(folder: str) -> list[str]:
    """All files below the folder: OpenSSL itself only finds those named by a hash of their subject."""
    return [os.path.join(path, name) for path, _, names in os.walk(folder) for name in sorted(names)]


def _says_yes(text: str) -> bool:
    return text.lower() not in ("", "0", "f", "false")
