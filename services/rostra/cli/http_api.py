"""The HTTP client that the commands use to call an agent. It finds the agent, sends requests, and turns failures into readable errors.

It follows Consul's public pages "HTTP API Structure" and "Commands" (the environment variables). It uses only the standard library, because
every client command imports it.
"""

import json
import os
import re
import socket
import time
from collections.abc import Callable, Container, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
lazy from ssl import SSLContext
lazy from typing import Any

from rostra.cli import failover, http_wire
from rostra.cli.flags import Namespace
from rostra.cli.output import print_error, reason_of
from rostra.client.errors import BadSetting
from rostra.client.settings import AgentAddress, Settings, quote
from rostra.common.text.text_files import decode
from rostra.connecting.blocking import open_socket
from rostra.errors import OVERLOADED, BadRequest, RostraError, Unavailable

TIMEOUT_S = 60.0
"""The timeout of one request. It is well above the 7 s that an agent waits for a leader and the 5 s that a leaving server drains."""
BLOCK_WAIT = "45s"
"""The default wait of a blocking query. With jitter and 7 s of waiting for a leader, it stays below the usual proxy timeout of 60 s."""
BLOCK_TIMEOUT_S = 12 * 60.0
"""The timeout of a blocking query. It is well above the maximum wait of 10 minutes plus a sixteenth for jitter."""
OVERLOAD_PAUSE_S = 0.25
"""The pause before retrying a write that an overloaded cluster has refused."""
OK, FORBIDDEN, NOT_FOUND, SERVER_ERROR = 200, 403, 404, 500
HOW_TO_SIGN_IN = "Set CONSUL_HTTP_TOKEN, or load admin.env or a file created by rostra grant."
NO_TOKEN_HINT = f"No token was given. {HOW_TO_SIGN_IN}"
UNCHECKED_SUFFIX = "so the token cannot be checked"
"""The end of the error message of an agent that has no leader, for example before the first election."""
FILTERED_HEADER = "x-consul-results-filtered-by-acls"
"""An agent sends it with the value ``true`` if it has left out what the token may not read."""
EMPTY = (b"", b"[]", b"{}", b"null")

_FLAGS = ("token", "token_file", "ca_file", "ca_path", "client_cert", "client_key", "tls_server_name")
_CONNECTING = "Error connecting to the agent"

type Query = Mapping[str, str | Sequence[str]]


class Refused(RostraError):
    """The agent responded with an error status. ``code`` is the HTTP status, and ``reason`` the text of the response.

    ``needs_token`` is true if the request had no token and was denied for lack of a permission, unlike a failed login or bootstrap.
    """

    def __init__(self, doing: str, code: int, body: str, *, has_token: bool = True) -> None:
        reason = " ".join(body.split())
        advice = ". Run rostra status, which shows the cause without a token" if reason.endswith(UNCHECKED_SUFFIX) else ""
        super().__init__(f"{_error_prefix(doing)}: Unexpected response code: {code}" + (f" ({reason})" if reason else "") + advice)
        self.code = code
        self.reason = reason
        self.needs_token = code == FORBIDDEN and not has_token and "lacks permission" in reason


class ApiResponse:
    """A complete response. The names of the headers are in lower case."""

    def __init__(self, status: int, headers: Mapping[str, str], body: bytes) -> None:
        self.status = status
        self.headers = headers
        self.body = body


class GatewayElsewhere(Unavailable):
    """Nothing listens at the default address, and the data directory shows that this container or host runs other roles but no gateway."""

    ADVICE = "Outside the gateway's container or host, set -http-addr or CONSUL_HTTP_ADDR to its address: with Compose, gateway:8500."


class _Agent:
    """One address of the HTTP API. ``source`` names it in the ``BadRequest`` for an invalid one."""

    def __init__(self, address: str, source: str, environ: Mapping[str, str], flags: Mapping[str, Any]) -> None:
        try:
            self.settings = Settings(address, environ=environ, **flags)
        except BadSetting as error:
            raise BadRequest(f"{_CONNECTING}: {str(error).replace('address', source, 1)}", field="http-addr") from error
        self.address: AgentAddress = self.settings.agent

    @cached_property
    def tls(self) -> SSLContext | None:
        """The TLS context. It is loaded at its first use, because most commands need only the first address."""
        try:
            return self.settings.tls()
        except BadSetting as error:
            raise BadRequest(f"{_CONNECTING}: {error}") from error

    def connect(self, timeout_s: float | None, *, is_last: bool) -> http_wire.Connection:
        """Connects without sending any HTTP. Gives up early unless this ``is_last`` address to try. Raises ``OSError``."""
        connect_s = timeout_s if is_last else failover.CONNECT_TIMEOUT_S
        tls = self.tls
        if self.address.socket_path:
            opened = socket.socket(socket.AF_UNIX)
            opened.settimeout(connect_s)
            try:
                opened.connect(self.address.socket_path)
            except OSError:
                opened.close()
                raise
        else:
            opened = open_socket(self.address.host, self.address.port, connect_s)
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            opened = tls.wrap_socket(opened, server_hostname=self.settings.server_name)
        opened.settimeout(timeout_s)
        return http_wire.Connection(opened)


class Api:
    """A client for one agent, configured by the flags of ``add_http_flags`` and Consul's environment variables. Flags take precedence.

    Every method takes ``doing``, a description of the action for error messages: "listing nodes" gives "Error listing nodes: ...". A
    description that starts with a capital letter is used without "Error". ``path`` starts with ``/v1/``, and is escaped by ``path_of``.

    Raises ``Unavailable`` if the agent cannot be reached, ``Refused`` for an error status, and ``BadRequest`` for invalid flags.

    Prints one hint on standard error if a response is empty because ACLs filtered it. With ``prints_lists``, it does so for any filtered
    response.

    If no connection can be made, the first request tries the other addresses that ``failover`` permits, and warns. Later requests stay with
    that agent, because a command may have checked which node it is. Only blocking queries move on. A request is never repeated elsewhere.
    """

    def __init__(self, options: Namespace, environ: Mapping[str, str] = os.environ, *, prints_lists: bool = False) -> None:
        given = vars(options)
        address = given.get("http_addr") or environ.get("CONSUL_HTTP_ADDR", "")
        gossip = environ.get("ROSTRA_UPSTREAMS_GOSSIP", "")
        self._may_be_elsewhere = not address and bool(gossip) and not gossip.startswith("unix:")
        """Whether the gateway may be in another container: no address was given, and this one reaches gossip over the network."""
        self._data_dir = environ.get("ROSTRA_DATA_DIR", "")
        if "@" in address:  # a user and a password are ignored
            address = re.sub(r"^(https?://)?[^/]*@", r"\1", address)
        flags: dict[str, Any] = {name: given.get(name) or "" for name in _FLAGS}
        self._agents = [_Agent(address, "-http-addr", environ, flags)]
        _ = self._agents[0].tls  # reports invalid TLS files before the command does anything
        if not given.get("http_addr"):
            with_ca = {"CONSUL_CACERT": environ.get(failover.CA_FILE, ""), **environ}
            self._agents += [_Agent(each, f"{failover.ADDRESSES}: address", with_ca, flags) for each in failover.other_addresses(environ)]
        self._agent = self._agents[0]
        """The agent of the latest connection."""
        self._has_connected = False
        token, source = self.settings.find_token(_read_token_file)
        if not http_wire.is_header_value(token):
            raise BadRequest(f"{_CONNECTING}: the token contains a line break or another control character", field="token")
        self._token = token
        self._token_source = f"-{source.replace('_', '-')}" if source in _FLAGS else source
        """The flag or variable that gave the token, or empty if there is none."""
        self._prints_lists = prints_lists
        self._has_shown_filter_hint = False
        self._scope: dict[str, str] = {"dc": given["datacenter"]} if given.get("datacenter") else {}
        """The query parameters that are added to every request."""
        if given.get("stale"):
            self._scope["stale"] = ""

    @property
    def skipped_address(self) -> str:
        """The user's first address if it was down and another agent has responded, and otherwise empty."""
        return "" if self._agent is self._agents[0] else self._agents[0].address.url

    @property
    def has_token(self) -> bool:
        """Whether a flag or a variable gives a token."""
        return bool(self._token_source)

    @property
    def settings(self) -> Settings:
        return self._agent.settings

    def get(
        self, path: str, doing: str, kind: type[list[Any]] | type[dict[str, Any]], query: Query | None = None, *, hints: bool = True
    ) -> Any:
        """Sends a GET, and returns the decoded JSON, which must be of type ``kind``. ``null`` becomes an empty list or dictionary."""
        return self.decoded(self.request("GET", path, doing, query, hints=hints), doing, kind)

    def decoded(self, reply: ApiResponse, doing: str, kind: type[list[Any]] | type[dict[str, Any]]) -> Any:
        """Returns the JSON of a response, as ``get`` does."""
        try:
            response = json.loads(reply.body)
        except ValueError:
            response = reply.body
        if response is None:
            return kind()
        if not isinstance(response, kind):
            raise self._not_consul(doing)
        return response

    def put_conditional(self, path: str, doing: str, query: Query, body: object) -> bool:
        """Sends a conditional PUT, such as a check-and-set. Returns whether the change was made."""
        return self._response_body("PUT", path, doing, query, json.dumps(body).encode()).strip() == b"true"

    def put(self, path: str, doing: str, query: Query | None = None, body: object = None) -> None:
        """Sends a PUT with an optional JSON body, and discards the response."""
        self.change("PUT", path, doing, query, body)

    def change(self, method: str, path: str, doing: str, query: Query | None = None, body: object = None) -> None:
        """Sends a write like ``put``, but with any HTTP method."""
        self._response_body(method, path, doing, query, b"" if body is None else json.dumps(body).encode())

    def upload(self, path: str, doing: str, parts: Iterator[bytes], size: int | None, query: Query) -> Generator[bytes]:
        """Streams a PUT body in parts, with a total of ``size`` bytes if known. Yields the response as it arrives, without a timeout."""
        with self._translating_errors(doing), self._connect("PUT", path, timeout_s=None) as connection:
            yield from self._send(connection, "PUT", path, doing, query, http_wire.Upload(parts, size)).parts()

    def stream(self, path: str, doing: str, query: Query | None = None) -> Generator[bytes]:
        """Yields the parts of a streaming response as they arrive, until the agent closes it."""
        with self._translating_errors(doing), self._connect("GET", path, timeout_s=None) as connection:
            yield from self._send(connection, "GET", path, doing, query).parts()

    def blocking_query(
        self,
        path: str,
        doing: str,
        index: int,
        query: Query | None = None,
        *,
        may_be_missing: bool = False,
        check: Callable[[ApiResponse], None] | None = None,
    ) -> tuple[int, Any]:
        """Runs a blocking query, and returns the new index and the decoded response.

        It returns when the result has changed since ``index``, or the wait has expired. An ``index`` of 0 does not block. With
        ``may_be_missing``, a 404 gives the response None. ``check`` may inspect the raw response and raise an error.
        """
        parameters = {"wait": BLOCK_WAIT, **(query or {}), "index": str(index)} if index else query
        accepted = (OK, NOT_FOUND) if may_be_missing else (OK,)
        self._has_connected = False  # a watch outlasts its agent
        response = self.request("GET", path, doing, parameters, accepted=accepted, timeout_s=BLOCK_TIMEOUT_S if index else TIMEOUT_S)
        if check is not None:
            check(response)
        try:
            return int(response.headers.get("x-consul-index", "0")), json.loads(response.body) if response.status == OK else None
        except ValueError:
            raise self._not_consul(doing) from None

    def request(
        self,
        method: str,
        path: str,
        doing: str,
        query: Query | None = None,
        body: bytes | None = None,
        *,
        accepted: Container[int] = (OK,),
        timeout_s: float = TIMEOUT_S,
        hints: bool = True,
    ) -> ApiResponse:
        """Sends a request, and returns the complete response. Retries while the cluster is overloaded.

        Raises ``Refused`` for a status that is not in ``accepted``. The agent's warnings go to standard error. With ``hints``, so does a
        hint about the first response that is empty because the token may not read everything.
        """
        deadline = time.monotonic() + timeout_s
        while True:
            try:
                with self._translating_errors(doing), self._connect(method, path, timeout_s) as connection:
                    response = self._send(connection, method, path, doing, query, body, accepted)
                    reply = ApiResponse(response.status, response.headers, response.read())
                break
            except Refused as error:
                if error.reason != OVERLOADED or time.monotonic() >= deadline:
                    raise
                time.sleep(OVERLOAD_PAUSE_S)
        if hints and reply.body.strip() in EMPTY:
            self._hint_if_filtered(reply.headers)
        if warning := reply.headers.get("x-rostra-warning"):
            print_error(f"Warning: {warning}")
        return reply

    def _hint_if_filtered(self, headers: Mapping[str, str]) -> None:
        if not self._has_shown_filter_hint and headers.get(FILTERED_HEADER) == "true":
            self._has_shown_filter_hint = True
            print_error(_filtered_hint(self._token_source))

    def _connect(self, method: str, path: str, timeout_s: float | None) -> http_wire.Connection:
        """Connects to the first agent that may serve the request and is up. Raises the ``OSError`` of the first one if none is."""
        first = self._agents[0].address
        if failover.needs_first_address(method, path, is_local_agent=not first.is_tls or first.host in failover.THIS_HOST):
            self._agent, others = self._agents[0], []
            remark = f"This command is about that node, so no other address of {failover.ADDRESSES} was tried"
        else:
            others = [] if self._has_connected else [each for each in self._agents if each is not self._agent]
            remark = f"The other addresses of {failover.ADDRESSES} failed too" if others else ""
        failures: list[OSError] = []
        for agent in (self._agent, *others):
            try:
                connection = agent.connect(timeout_s, is_last=len(failures) == len(others))
            except OSError as error:
                failures.append(error)
                continue
            if failures:
                print_error(f"Warning: {self._agent.address.url}: {reason_of(failures[0])}. Using {agent.address.url}")
            self._agent, self._has_connected = agent, True
            return connection
        if remark and len(self._agents) > 1:
            failures[0].add_note(remark)
        raise failures[0]

    def _not_consul(self, doing: str) -> Unavailable:
        return Unavailable(f"{_error_prefix(doing)}: {self._agent.address.url} returned an unexpected response: is that Consul's HTTP API?")

    def _response_body(self, method: str, path: str, doing: str, query: Query | None, body: bytes | None = None) -> bytes:
        return self.request(method, path, doing, query, body).body

    def _send(
        self,
        connection: http_wire.Connection,
        method: str,
        path: str,
        doing: str,
        query: Query | None,
        body: bytes | http_wire.Upload | None = None,
        accepted: Container[int] = (OK,),
    ) -> http_wire.Response:
        text = _encoded({**self._scope, **(query or {})})
        target = self._agent.address.prefix + path + (f"?{text}" if text else "")
        response = connection.exchange(method, target, self.settings.headers(self._token), body)
        if self._prints_lists:
            self._hint_if_filtered(response.headers)
        if response.status not in accepted:
            raise Refused(doing, response.status, response.read().decode(errors="replace"), has_token=self.has_token)
        return response

    @contextmanager
    def _translating_errors(self, doing: str) -> Generator[None]:
        """Converts network errors into ``Unavailable``, with a one-line message that says what to check."""
        try:
            yield
        except OSError as error:
            failure = f"{_error_prefix(doing)}: {self._agent.address.url}: {reason_of(error)}"
            hint = self._https_hint() if isinstance(error, (ConnectionResetError, BrokenPipeError)) else ""
            if self._may_be_elsewhere and isinstance(error, ConnectionRefusedError):
                roles = _roles_in(self._data_dir)
                if not roles:
                    hint = " (from another Compose container: gateway:8500)"
                elif "gateway" not in roles:
                    raise GatewayElsewhere(f"{failure}. {GatewayElsewhere.ADVICE}") from error
            raise Unavailable(". ".join([f"{failure}; {_advice(error)}{hint}", *getattr(error, "__notes__", ())])) from error
        except http_wire.NotHttp as error:
            url = self._agent.address.url
            raise Unavailable(f"{_error_prefix(doing)}: {url} does not speak HTTP ({error}){self._https_hint()}") from error

    def _https_hint(self) -> str:
        """Returns a hint to try HTTPS after a plain-text connection failed, because an HTTPS port closes such connections."""
        address = self._agent.address
        if address.is_tls or address.socket_path:
            return ""
        return f"; if that is the HTTPS port, use -http-addr=https://{address.url.removeprefix('http://')}"


def path_of(*parts: str) -> str:
    """Returns ``/v1/`` followed by the escaped parts. A node or service can have any name, even ``..``."""
    return "/v1/" + "/".join(quote(part, safe="") if part.strip(".") else part.replace(".", "%2E") for part in parts)


def _encoded(query: Query) -> str:
    pairs = [(name, value) for name, values in query.items() for value in (values if isinstance(values, (list, tuple)) else [values])]
    return "&".join("=".join(quote(str(part), safe=" ") for part in pair) for pair in pairs).replace(" ", "+")


def _read_token_file(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return decode(file.read()).strip()
    except OSError as error:
        raise BadRequest(f"{_CONNECTING}: cannot read the token file {path}: {reason_of(error)}", field="token-file") from error
    except ValueError as error:
        raise BadRequest(f"{_CONNECTING}: the token file {path} is {error}", field="token-file") from None


def _filtered_hint(token_source: str) -> str:
    if token_source:
        return f"Results may be hidden: the token from {token_source} may not read all of them."
    return "Results may be hidden: no token was given (-token, CONSUL_HTTP_TOKEN), and the agent's own may not read all of them."


def _roles_in(data_dir: str) -> set[str]:
    """Returns the roles that have ever run on this data directory, or none if it cannot be read."""
    try:
        return {name.removesuffix(".lock") for name in os.listdir(data_dir) if name.endswith(".lock")}
    except OSError:
        return set()


def _advice(error: OSError) -> str:
    """Returns advice on what to check after this error."""
    if isinstance(error, (ConnectionRefusedError, FileNotFoundError)):
        return "is the agent running there? Set its address with -http-addr or CONSUL_HTTP_ADDR"
    if type(error).__module__ == "ssl":
        return "does that port serve HTTPS, with a certificate that matches -ca-file and -tls-server-name?"
    return "check the address (-http-addr, CONSUL_HTTP_ADDR) and the agent's log"


def _error_prefix(doing: str) -> str:
    return doing if doing[:1].isupper() else f"Error {doing}"
