"""The keys of one server, over HTTP or over gRPC: the same calls with the same meaning."""

import base64
import json
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final, Protocol

import grpc
import httpx

from rostra.v1 import keys_pb2, sessions_pb2
from rostra.v1.common_pb2 import CONSISTENCY_CONSISTENT, CONSISTENCY_UNSPECIFIED
from rostra.v1.keys_pb2_grpc import KeyValueServiceStub
from rostra.v1.sessions_pb2_grpc import SessionServiceStub

from ..harness.http import PLAIN
from ..harness.machines import Machine
from .model import Kind

CALL_LIMIT_S: Final = 3.0
CHANNEL_OPTIONS: Final = (
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.min_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 200),
)
EXPECTED: Final = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.UNKNOWN,  # a write whose outcome the server does not know
)
"""What a client must expect while servers die."""


class Unanswered(Exception):
    """No response, or a server's error: the caller does not know what became of the call."""


class Refused(Unanswered):
    """No connection: the call was not made."""


class Unclear(Exception):
    """A response that nothing here excuses."""


@dataclass(frozen=True, slots=True)
class Seen:
    """A key as a read returned it."""

    key: str
    value: str | None
    session: str = ""
    modify_index: int = 0
    lock_index: int = 0


@dataclass(frozen=True, slots=True)
class Change:
    """A write. ``index`` is what a compare-and-set compares, ``session`` the one that acquires or releases."""

    kind: Kind
    key: str
    value: str = ""
    index: int = 0
    session: str = ""


class Store(Protocol):
    """A way to the keys of one server. All calls raise ``Unanswered`` or ``Unclear``."""

    server: str

    def read(self, key: str, *, consistent: bool) -> Seen: ...

    def change(self, change: Change) -> tuple[bool, int]:
        """Whether it was done, and the log index if the protocol reports it."""

    def create_session(self, lock_delay_s: int) -> str:
        """The ID of a session that ends only when a client ends it."""

    def end_session(self, session: str) -> None: ...

    def close(self) -> None: ...


class HttpStore:
    """``/v1/kv`` and ``/v1/session``, of rostra or of Consul."""

    def __init__(self, server: Machine) -> None:
        self.server = server.name
        self._http = httpx.Client(base_url=f"http://{server.http}/v1", timeout=CALL_LIMIT_S, **PLAIN)

    def close(self) -> None:
        self._http.close()

    def read(self, key: str, *, consistent: bool) -> Seen:
        response = self._ask("GET", f"/kv/{key}{'?consistent' if consistent else ''}", missing=True)
        return seen_in(key, response)

    def change(self, change: Change) -> tuple[bool, int]:
        path = f"/kv/{change.key}"
        match change.kind:
            case Kind.PUT:
                response = self._ask("PUT", path, change.value)
            case Kind.CAS:
                response = self._ask("PUT", f"{path}?cas={change.index}", change.value)
            case Kind.ACQUIRE | Kind.RELEASE:
                response = self._ask("PUT", f"{path}?{change.kind.value}={change.session}", change.value)
            case Kind.DELETE:
                response = self._ask("DELETE", path)
            case _:
                response = self._ask("DELETE", f"{path}?cas={change.index}")
        return response.json(), 0

    def create_session(self, lock_delay_s: int) -> str:
        settings = {"NodeChecks": [], "LockDelay": f"{lock_delay_s}s"}
        return str(self._ask("PUT", "/session/create", json.dumps(settings)).json()["ID"])

    def end_session(self, session: str) -> None:
        self._ask("PUT", f"/session/destroy/{session}")

    def _ask(self, method: str, path: str, body: str | None = None, *, missing: bool = False) -> httpx.Response:
        try:
            response = self._http.request(method, path, content=body)
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise Refused from error
        except httpx.HTTPError as error:
            raise Unanswered from error
        if response.status_code == httpx.codes.OK or (missing and response.status_code == httpx.codes.NOT_FOUND):
            return response
        if response.status_code < httpx.codes.INTERNAL_SERVER_ERROR or not response.text.strip():
            raise Unclear(f"{self.server}: {method} {path}: {response.status_code} {response.text!r}")
        raise Unanswered(response.text)


def seen_in(key: str, response: httpx.Response) -> Seen:
    if response.status_code == httpx.codes.NOT_FOUND:
        return Seen(key, None)
    (entry,) = response.json()
    value = base64.b64decode(entry["Value"] or "").decode()
    return Seen(key, value, entry.get("Session", ""), entry["ModifyIndex"], entry["LockIndex"])


class GrpcStore:
    """``KeyValueService`` and ``SessionService``."""

    def __init__(self, server: Machine) -> None:
        self.server = server.name
        self._channel = grpc.insecure_channel(f"{server.host}:{server.ports.grpc}", CHANNEL_OPTIONS)
        self._keys, self._sessions = KeyValueServiceStub(self._channel), SessionServiceStub(self._channel)

    def close(self) -> None:
        self._channel.close()

    def read(self, key: str, *, consistent: bool) -> Seen:
        consistency = CONSISTENCY_CONSISTENT if consistent else CONSISTENCY_UNSPECIFIED
        response = self._ask(self._keys.GetKeys, keys_pb2.GetKeysRequest(keys=[key.encode()], consistency=consistency))
        (result,) = response.results
        return seen_of(result.record) if result.HasField("record") else Seen(key, None)

    def change(self, change: Change) -> tuple[bool, int]:
        key = change.key.encode()
        match change.kind:
            case Kind.DELETE:
                response = self._ask(self._keys.DeleteKeys, keys_pb2.DeleteKeysRequest(key=key))
            case Kind.DELETE_CAS:
                response = self._ask(self._keys.DeleteKeys, keys_pb2.DeleteKeysRequest(key=key, only_at_index=change.index))
            case _:
                condition: dict[Kind, dict[str, Any]] = {
                    Kind.CAS: {"only_at_index": change.index},
                    Kind.ACQUIRE: {"acquire": change.session},
                    Kind.RELEASE: {"release": change.session},
                }
                request = keys_pb2.PutKeyRequest(key=key, value=change.value.encode(), **condition.get(change.kind, {}))
                response = self._ask(self._keys.PutKey, request)
        return response.applied, response.index

    def create_session(self, lock_delay_s: int) -> str:
        session = sessions_pb2.Session(node=self.server, ttl="1h", lock_delay_ns=lock_delay_s * 10**9 or 1)  # 0 would mean the default
        return str(self._ask(self._sessions.CreateSession, sessions_pb2.CreateSessionRequest(session=session)).id)

    def end_session(self, session: str) -> None:
        self._ask(self._sessions.DestroySession, sessions_pb2.DestroySessionRequest(id=session))

    def _ask(self, method: Callable[..., Any], request: object) -> Any:
        with rpc_errors(self.server):
            return method(request, timeout=CALL_LIMIT_S)


@contextmanager
def rpc_errors(server: str) -> Generator[None]:
    """Errors of gRPC as errors of a store."""
    try:
        yield
    except grpc.RpcError as error:
        if error.code() not in EXPECTED:
            raise Unclear(f"{server}: {error.code()} {error.details()!r}") from error
        if "failed to connect" in str(error.details()):
            raise Refused from error
        raise Unanswered(error.details()) from error


def seen_of(record: keys_pb2.KeyValue) -> Seen:
    return Seen(record.key.decode(), record.value.decode(), record.session, record.modify_index, record.lock_index)


def stores_of(servers: Sequence[Machine], kinds: Sequence[Callable[[Machine], Store]]) -> list[Store]:
    """Every way to every server."""
    return [kind(server) for server in servers for kind in kinds]
