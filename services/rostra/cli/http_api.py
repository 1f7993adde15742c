"""Consul's HTTP API as a client sees it: where the agent is, how to ask it, and what its refusals mean to a person.

Follows the public pages "HTTP API Structure" and "Commands" (the environment variables). Only the standard library: this module is on
the way of every client command.
"""

from __future__ import annotations

import json
import os
import socket
from argparse import Namespace
from collections.abc import Container, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

from rostra.cli import http_wire
from rostra.cli.output import complain
from rostra.cli.request_token import RequestToken
from rostra.errors import BadRequest, RostraError, Unavailable

DEFAULT_ADDRESS = "127.0.0.1:8500"
TIMEOUT_S = 60.0
"""For one answer: well above the 7 s that an agent waits for a leader and the 5 s that a leaving server drains."""
BLOCK_TIMEOUT_S = 12 * 60.0
"""For the answer of a blocking query: well above the 10 minutes, and a sixteenth more, that it may wait."""
OK, NOT_FOUND = 200, 404

Query = Mapping[str, str | Sequence[str]]


class Refused(RostraError):
    """The agent answered, and not with success. ``code`` is the HTTP status."""

    def __init__(self, doing: str, code: int, body: str) -> None:
        reason = " ".join(body.split())
        super().__init__(f"{_failed(doing)}: Unexpected response code: {code}" + (f" ({reason})" if reason else ""))
        self.code = code


class Answer(NamedTuple):
    """A whole answer. The names of the headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Api:
    """One agent, found by the flags of ``add_http_flags`` and Consul's environment variables; a flag goes before its variable.

    ``doing`` completes the sentence "Error ..." of whatever goes wrong; one that begins with a capital letter is the whole sentence.
    ``path`` begins with ``/v1/`` and is escaped by ``path_of``.
    Raises ``Unavailable`` when the agent cannot be reached, ``Refused`` when it says no, ``BadRequest`` for flags that make no sense.
    """

    def __init__(self, options: Namespace, environ: Mapping[str, str] | None = None) -> None:
        environ = os.environ if environ is None else environ
        given = vars(options)

        def setting(flag: str, variable: str) -> str:
            return str(given.get(flag) or environ.get(variable, ""))

        self._agent = _Agent(setting("http_addr", "CONSUL_HTTP_ADDR") or DEFAULT_ADDRESS, _says_yes(environ.get("CONSUL_HTTP_SSL", "")))
        self._headers = {"Host": self._agent.authority}
        self._token = RequestToken.of(given, environ)
        self._has_hinted = False
        if self._token.secret:
            if not http_wire.is_header_value(self._token.secret):
                raise BadRequest(
                    "Error connecting to the agent: the token has a line end or another control character in it", field="token"
                )
            self._headers["X-Consul-Token"] = self._token.secret
        if credentials := environ.get("CONSUL_HTTP_AUTH"):
            from base64 import b64encode

            self._headers["Authorization"] = f"Basic {b64encode(credentials.encode()).decode()}"
        if self._agent.is_tls:
            self._agent.use_tls(
                ca_file=setting("ca_file", "CONSUL_CACERT"),
                ca_path=setting("ca_path", "CONSUL_CAPATH"),
                certificate=setting("client_cert", "CONSUL_CLIENT_CERT"),
                key=setting("client_key", "CONSUL_CLIENT_KEY"),
                server_name=setting("tls_server_name", "CONSUL_TLS_SERVER_NAME"),
                is_verified=_says_yes(environ.get("CONSUL_HTTP_SSL_VERIFY", "true")),
            )
        self._scope: dict[str, str] = {"dc": given["datacenter"]} if given.get("datacenter") else {}
        if given.get("stale"):
            self._scope["stale"] = ""

    def get(self, path: str, doing: str, kind: type[list[Any]] | type[dict[str, Any]], query: Query | None = None) -> Any:
        """What the agent answers, decoded from JSON: a list or an object, empty where the agent says ``null``."""
        body = self._answer("GET", path, doing, query)
        try:
            answer = json.loads(body)
        except ValueError:
            answer = body
        if answer is None:
            return kind()
        if not isinstance(answer, kind):
            raise self._not_consul(doing)
        return answer

    def set(self, path: str, doing: str, query: Query, body: object) -> bool:
        """Asks for a change that depends on what is there; whether it was made."""
        return self._answer("PUT", path, doing, query, json.dumps(body).encode()).strip() == b"true"

    def put(self, path: str, doing: str, query: Query | None = None, body: object = None) -> None:
        """Ask for a change; it is done, or this raises."""
        self.change("PUT", path, doing, query, body)

    def change(self, method: str, path: str, doing: str, query: Query | None = None, body: object = None) -> None:
        """As ``put``, where the API wants another method."""
        self._answer(method, path, doing, query, b"" if body is None else json.dumps(body).encode())

    def upload(self, path: str, doing: str, parts: Iterator[bytes], size: int) -> None:
        """Put what comes to ``size`` bytes, part by part; it is done, however long that takes, or this raises."""
        with self._explained(doing), self._agent.connect(timeout_s=None) as connection:
            self._ask(connection, "PUT", path, doing, None, http_wire.Upload(parts, size)).read()

    def stream(self, path: str, doing: str, query: Query | None = None) -> Generator[bytes, None, None]:
        """An endless answer as it comes; ends when the agent ends it."""
        with self._explained(doing), self._agent.connect(timeout_s=None) as connection:
            yield from self._ask(connection, "GET", path, doing, query).parts()

    def block(self, path: str, doing: str, index: int, query: Query | None = None, *, may_be_missing: bool = False) -> tuple[int, Any]:
        """A blocking query: the index of the answer, and the answer, once it is another than that of ``index`` or some minutes have
        passed. ``index`` 0 does not block. With ``may_be_missing``, the answer is ``None`` for what does not exist."""
        asked = {**(query or {}), **({"index": str(index)} if index else {})}
        accepted = (OK, NOT_FOUND) if may_be_missing else (OK,)
        answer = self.ask("GET", path, doing, asked, accepted=accepted, timeout_s=BLOCK_TIMEOUT_S if index else TIMEOUT_S)
        try:
            return int(answer.headers.get("x-consul-index", "0")), json.loads(answer.body) if answer.status == OK else None
        except ValueError:
            raise self._not_consul(doing) from None

    def ask(
        self,
        method: str,
        path: str,
        doing: str,
        query: Query | None = None,
        body: bytes | None = None,
        *,
        accepted: Container[int] = (OK,),
        timeout_s: float = TIMEOUT_S,
    ) -> Answer:
        """Any request with its whole answer. Raises ``Refused`` for a status that is not among the ``accepted``. Warnings of the agent go
        to standard error, and a line about the first answer that is empty because the token may not read everything."""
        with self._explained(doing), self._agent.connect(timeout_s) as connection:
            response = self._ask(connection, method, path, doing, query, body, accepted)
            answer = Answer(response.status, response.headers, response.read())
        if not self._has_hinted and (hint := self._token.hint(answer.headers, answer.body)):
            self._has_hinted = True
            complain(hint)
        if warning := answer.headers.get("x-rostra-warning"):
            complain(f"Warning: {warning}")
        return answer

    def _not_consul(self, doing: str) -> Unavailable:
        return Unavailable(f"{_failed(doing)}: {self._agent.url} answered with something else: is that Consul's HTTP API?")

    def _answer(self, method: str, path: str, doing: str, query: Query | None, body: bytes | None = None) -> bytes:
        return self.ask(method, path, doing, query, body).body

    def _ask(
        self,
        connection: http_wire.Connection,
        method: str,
        path: str,
        doing: str,
        query: Query | None,
        body: bytes | http_wire.Upload | None = None,
        accepted: Container[int] = (OK,),
    ) -> http_wire.Response:
        text = urlencode({**self._scope, **(query or {})}, doseq=True)
        target = self._agent.prefix + path + (f"?{text}" if text else "")
        response = connection.exchange(method, target, self._headers, body)
        if response.status not in accepted:
            raise Refused(doing, response.status, response.read().decode(errors="replace"))
        return response

    @contextmanager
    def _explained(self, doing: str) -> Iterator[None]:
        """What breaks on the network becomes one line that says what to check."""
        try:
            yield
        except OSError as error:
            raise Unavailable(f"{_failed(doing)}: {self._agent.url}: {_reason(error)}; {self._agent.advice(error)}") from error
        except http_wire.NotHttp as error:
            raise Unavailable(f"{_failed(doing)}: {self._agent.url} does not speak HTTP ({error})") from error


def path_of(*parts: str) -> str:
    """``/v1/`` and the parts, each escaped: a node or a service may be called anything, also ``..``."""
    return "/v1/" + "/".join(quote(part, safe="") if part.strip(".") else part.replace(".", "%2E") for part in parts)


class _Agent:
    """Where the agent listens: ``host:port``, ``http://``, ``https://`` (with a path before ``/v1`` if need be) or ``unix://``. Where TLS
    is asked for, ``http://`` means ``https://``: a token must not go out in clear text."""

    def __init__(self, address: str, is_tls_asked_for: bool) -> None:
        scheme, separator, rest = address.partition("://")
        if not separator:
            scheme, rest = "http", address
        if scheme == "http" and is_tls_asked_for:
            scheme = "https"
        if scheme not in ("http", "https", "unix"):
            raise BadRequest(f"Error connecting to the agent: -http-addr {address}: unknown protocol scheme {scheme!r}", field="http-addr")
        self.is_tls = scheme == "https"
        self.socket_path = rest if scheme == "unix" else ""
        parts = urlsplit("//localhost" if self.socket_path else f"//{rest}")
        try:
            self.host, port = parts.hostname or "", parts.port
        except ValueError as error:
            raise BadRequest(f"Error connecting to the agent: -http-addr {address}: {error}", field="http-addr") from None
        if not self.host:
            raise BadRequest(f"Error connecting to the agent: -http-addr {address}: no host in it", field="http-addr")
        self.port = port or (443 if self.is_tls else 80)
        self.prefix = quote(parts.path.rstrip("/"), safe="/%:@!$&'()*+,;=")
        self.authority = f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
        self.url = address if self.socket_path else f"{scheme}://{self.authority}{self.prefix}"
        self._context: Any = None
        self._server_name = ""

    def use_tls(self, *, ca_file: str, ca_path: str, certificate: str, key: str, server_name: str, is_verified: bool) -> None:
        from rostra.common.client_tls import client_context

        try:
            self._context = client_context(is_verified=is_verified, ca_file=ca_file, ca_path=ca_path)
            if certificate:
                self._context.load_cert_chain(certificate, key or None)
        except OSError as error:
            files = ", ".join(name for name in (ca_file, ca_path, certificate, key) if name)
            raise BadRequest(f"Error connecting to the agent: cannot load the TLS files {files}: {_reason(error)}") from error
        self._server_name = server_name

    def connect(self, timeout_s: float | None) -> http_wire.Connection:
        if self.socket_path:
            plain = socket.socket(socket.AF_UNIX)
            plain.settimeout(timeout_s)
            try:
                plain.connect(self.socket_path)
            except OSError:
                plain.close()
                raise
        else:
            # As bytes, a host is not put through IDNA, whose tables take 2 ms to import.
            host: Any = self.host.encode() if self.host.isascii() else self.host
            plain = socket.create_connection((host, self.port), timeout_s)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._context is None:
            return http_wire.Connection(plain)
        return http_wire.Connection(self._context.wrap_socket(plain, server_hostname=self._server_name or self.host))

    def advice(self, error: OSError) -> str:
        """What to check, by what happened."""
        if isinstance(error, (ConnectionRefusedError, FileNotFoundError)):
            return "is the agent running there? -http-addr or CONSUL_HTTP_ADDR says where to look"
        if type(error).__module__ == "ssl":
            return "does that port speak HTTPS, with a certificate that fits -ca-file and -tls-server-name?"
        return "check the address (-http-addr, CONSUL_HTTP_ADDR) and the agent's log"


def _failed(doing: str) -> str:
    return doing if doing[:1].isupper() else f"Error {doing}"


def _reason(error: OSError) -> str:
    return (error.strerror or str(error) or type(error).__name__).lower()


def _says_yes(text: str) -> bool:
    return text.lower() not in ("", "0", "f", "false")
