"""The settings for connecting to an agent: address, token and TLS.

They come from the arguments of ``Client`` or the flags of a CLI command, and otherwise from Consul's environment variables
(``CONSUL_HTTP_ADDR`` and so on). Every command imports this module, so it imports nothing slow, not even ``typing``.
"""

import os
import re
import sys
from binascii import b2a_base64
from collections.abc import Callable, Mapping
from contextlib import suppress
lazy import json
lazy import ssl
lazy from urllib.parse import urlsplit

from rostra.client.errors import BadSetting

DEFAULT_ADDRESS = "127.0.0.1:8500"


class Settings:
    """The connection settings. An argument takes precedence over its environment variable. Raises ``BadSetting`` for an invalid address."""

    def __init__(
        self,
        address: str = "",
        *,
        token: str = "",
        token_file: str = "",
        datacenter: str = "",
        ca_file: str = "",
        ca_path: str = "",
        client_cert: str = "",
        client_key: str = "",
        tls_server_name: str = "",
        timeout: float = 0.0,
        answer_size_max: int = 0,
        environ: Mapping[str, str] = os.environ,
    ) -> None:
        self.address = address or environ.get("CONSUL_HTTP_ADDR") or DEFAULT_ADDRESS
        self.agent = AgentAddress(self.address, is_tls_required=_is_true(environ.get("CONSUL_HTTP_SSL", "")))
        self.datacenter = datacenter
        self.timeout = timeout
        self.answer_size_max = answer_size_max
        self.ca_file = ca_file or environ.get("CONSUL_CACERT", "")
        self.ca_path = ca_path or environ.get("CONSUL_CAPATH", "")
        self.client_cert = client_cert or environ.get("CONSUL_CLIENT_CERT", "")
        self.client_key = client_key or environ.get("CONSUL_CLIENT_KEY", "")
        self.server_name = tls_server_name or environ.get("CONSUL_TLS_SERVER_NAME") or self.agent.host
        self._token_arguments = [("token_file", token_file), ("token", token)]
        self._environ = environ

    def find_token(self, read_file: Callable[[str], str]) -> tuple[str, str]:
        """Returns the token, and the name of the argument or variable that it came from. Both are empty if there is no token. Arguments
        take precedence over variables, and a token file over a token. An empty file is skipped."""
        sources = self._token_arguments + [(name, self._environ.get(name, "")) for name in ("CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_TOKEN")]
        for name, value in sources:
            if token := read_file(value) if value and name.lower().endswith("file") else value:
                return token, name
        return "", ""

    def read_token(self) -> str:
        """Returns the token for the Python client. Reads the file on every call, because tokens are replaced while applications run."""
        token, _ = self.find_token(_read_token_file)
        if not token.isprintable() or not token.isascii():
            raise BadSetting("token: contains a newline or another invalid character")
        return token

    def headers(self, token: str) -> Mapping[str, str]:
        """Returns the headers for every request."""
        headers = {"Host": self.agent.authority}
        if token:
            headers["X-Consul-Token"] = token
        if credentials := self._environ.get("CONSUL_HTTP_AUTH"):
            headers["Authorization"] = f"Basic {b2a_base64(credentials.encode(), newline=False).decode()}"
        return headers

    def tls(self) -> ssl.SSLContext | None:
        """Returns the TLS context, or None without TLS. It trusts the configured CAs, or those of the system if there are none."""
        if not self.agent.is_tls:
            return None
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        # The same flags as in rostra.common.net.client_tls, which explains them.
        context.verify_flags = ssl.VERIFY_X509_TRUSTED_FIRST | ssl.VERIFY_X509_PARTIAL_CHAIN
        if not _is_true(self._environ.get("CONSUL_HTTP_SSL_VERIFY", "true")):
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        try:
            if self.ca_file:
                context.load_verify_locations(self.ca_file)
            for path in _files(self.ca_path):
                with suppress(OSError):  # other files may be there too
                    context.load_verify_locations(path)
            if context.check_hostname and not self.ca_file and not self.ca_path:
                context.load_default_certs()
            if self.client_cert:
                context.load_cert_chain(self.client_cert, self.client_key or None)
        except OSError as error:
            files = ", ".join(filter(None, (self.ca_file, self.ca_path, self.client_cert, self.client_key)))
            if "\r" in files:
                raise BadSetting(
                    f"the path {files!r} contains a carriage return: save the file that sets it with Unix line ends"
                ) from error
            raise BadSetting(f"cannot load the TLS files {files}: {(error.strerror or str(error)).lower()}") from error
        return context


class AgentAddress:
    """The parsed address of an agent: ``host:port``, ``http://``, ``https://`` or ``unix://``.

    ``prefix`` is a path before ``/v1``, for agents behind a proxy. If TLS is required, ``http://`` means ``https://``, because a token must
    not be sent in clear text.
    """

    def __init__(self, address: str, *, is_tls_required: bool) -> None:
        scheme, separator, rest = address.partition("://")
        if not separator:
            scheme, rest = "http", address
        self.socket_path = rest if scheme == "unix" else ""
        if not self.socket_path and "@" in rest.partition("/")[0]:  # the error omits the address, which may contain a password
            raise BadSetting("address: expected HOST:PORT, without a user or password")
        if scheme == "unix" and sys.platform == "win32":
            raise BadSetting(f"address {address}: Python does not support unix sockets on Windows")
        if scheme not in ("http", "https", "unix"):
            raise BadSetting(f"address {address}: unknown protocol scheme {scheme!r}")
        self.is_tls = scheme == "https" or (scheme == "http" and is_tls_required)
        try:
            host, port, path = _split("localhost:80" if self.socket_path else rest)
            self.host = host if host.isascii() else host.encode("idna").decode()
        except ValueError as error:
            raise BadSetting(f"address {address}: {error}") from None
        if not self.host:
            raise BadSetting(f"address {address}: no host in it: expected HOST:PORT")
        self.port = port or (443 if self.is_tls else 80)
        self.prefix = quote(path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        self.authority = f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
        self.url = address if self.socket_path else f"{'https' if self.is_tls else 'http'}://{self.authority}{self.prefix}"


def quote(text: str | bytes, safe: str = "/") -> str:
    """Percent-encodes like ``urllib.parse.quote``. Importing that would take a tenth of a command's run time."""
    plain, data = f"-._~{safe}".encode(), text.encode() if isinstance(text, str) else text
    return "".join(chr(byte) if byte in plain or bytes([byte]).isalnum() else f"%{byte:02X}" for byte in data)


def _split(address: str) -> tuple[str, int | None, str]:
    """Returns the host, the port and the path. Imports ``urllib`` only for an unusual address."""
    if (plain := re.fullmatch(r"([a-z0-9.-]+):([0-9]{1,5})", address)) and int(plain[2]) < 65536:
        return plain[1], int(plain[2]), ""
    parts = urlsplit(f"//{address}")
    return parts.hostname or "", parts.port, parts.path


def _read_token_file(path: str) -> str:
    try:
        with open(path, "rb") as file:
            data = file.read()
        return data.decode(json.detect_encoding(data)).strip()  # PowerShell writes UTF-16
    except (OSError, UnicodeError) as error:
        raise BadSetting(f"cannot read the token file {path}: {error}") from error


def _files(directory: str) -> list[str]:
    """Returns all files below the directory. OpenSSL itself finds only those that are named by a hash of their subject."""
    return [os.path.join(path, name) for path, _, names in os.walk(directory) for name in sorted(names)]


def _is_true(text: str) -> bool:
    return text.lower() not in ("", "0", "f", "false")
