"""The Python rows of the wide benchmark, and the reasons why some calls have none. Consul gets the same request over HTTP."""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager, nullcontext
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, cast

import wide_http as http
from fleet_load import WrongResponse
from wide_cases import Call, Case, Side, conditions_of
from wide_data import Values

from rostra.client import PASSING, Check, Client, ClientError, Service
from rostra.client.stream import Registration, registered

type Use = Callable[[Client, Values], Awaitable[object]]


@dataclass(frozen=True)
class PythonCase(Case):
    """``use`` makes the call. Its result must be None, or true and not empty."""

    kind = "python"
    function: str
    use: Use
    _: KW_ONLY
    returns: bool = True
    """Whether None is a wrong result."""
    is_cached: bool = False
    """Whether a client answers later calls from memory. Each call then has a new client."""

    @property
    def request(self) -> str:
        return f"Python {self.function}"

    @asynccontextmanager
    async def connect(self, side: Side, count: int) -> AsyncGenerator[Sequence[Any]]:
        async with self._client(side) as client:
            yield [client] * count

    def call(self, side: Side, values: Values, *, alone: bool) -> Call:
        agent = side.node.processes[-1]
        own = values | {"grpc": f"{agent.host}:{agent.ports.grpc}", "own_token": side.token(admin=self.admin)}

        async def send(shared: Client) -> bytes:
            try:
                async with self._client(side) if alone or self.is_cached else nullcontext(shared) as client:
                    result = await self.use(client, own)
            except ClientError as error:
                raise WrongResponse(repr(error)) from None
            if not result and (self.returns or result is not None):
                raise WrongResponse(f"it returned {result!r}")
            return result.encode() if isinstance(result, str) else b""

        return send

    def _client(self, side: Side) -> Client:
        return Client(side.node.processes[-1].http_address, token=side.token(admin=self.admin))


def row(function: str, like: str, use: Use, **fields: Any) -> PythonCase:
    """``like`` is the name of the equivalent HTTP row, or empty if there is none."""
    return PythonCase(function, use, **((conditions_of(http.BY_NAME[like]) if like else {"only_rostra": True}) | fields))


async def _first[T](changes: AsyncIterator[T]) -> T:
    async with aclosing(cast(AsyncGenerator[T], changes)):
        return await anext(changes)


async def _within[T](block: AbstractAsyncContextManager[T], use: Callable[[T], Awaitable[object]] | None = None) -> object:
    async with block as entered:
        return await use(entered) if use else entered


def _registered(values: Values) -> Registration:
    service = Service(values["new"], port=80, checks=[Check(id="alive")])
    return registered(service, [values["grpc"]], node=values["new"], address="10.9.0.1", token=values["own_token"])


async def _roll_back(client: Client, values: Values) -> object:
    key = f"{values['new']}/key"
    return await client.keys.rollback(key, (await client.keys.history(key)).versions[-1].index)


def _new_key(values: Values) -> str:
    return f"{values['app']}-new/{values['new']}"


_HEALTH: Final = "GET /v1/health/service/$service?passing"
_PREFIX: Final = "GET /v1/kv/$prefix?recurse"
_HISTORY: Final = "GET /v1/kv-history/$new/key"
_TWO_VERSIONS: Final = (http.KEEP_HISTORY, http.PUT_VERSION, f"{http.PUT_VERSION}-changed")
_FIRST: Final = "until the first result"
_WHOLE: Final[dict[str, Any]] = {"note": "the whole block", "after": [http.DELETE_KEY]}

CASES: Final = (
    row(
        "Agent.register",
        "PUT /v1/agent/service/register",
        lambda c, v: c.agent.register(Service(v["new"], checks=[Check(ttl=3600)])),
        returns=False,
    ),
    row("Agent.deregister", http.REMOVE_SERVICE, lambda c, v: c.agent.deregister(v["new"]), returns=False),
    row("Agent.report", "PUT /v1/agent/check/update/$check", lambda c, v: c.agent.report(v["check"], PASSING), returns=False),
    row(
        "Agent.maintain",
        "PUT /v1/agent/service/maintenance/$new?enable=true",
        lambda c, v: c.agent.maintain(v["new"], is_on=True),
        returns=False,
    ),
    row("Agent.services", "GET /v1/agent/services", lambda c, v: c.agent.services()),
    row("Agent.checks", "GET /v1/agent/checks", lambda c, v: c.agent.checks()),
    row("Catalog.services", "GET /v1/catalog/services", lambda c, v: c.catalog.services()),
    row("Catalog.nodes", "GET /v1/catalog/nodes", lambda c, v: c.catalog.nodes()),
    row("Health.instances", _HEALTH, lambda c, v: c.health.instances(v["service"])),
    row("Health.choose", _HEALTH, lambda c, v: c.health.choose(v["service"]), note="first call", is_cached=True),
    row("Health.known", _HEALTH, lambda c, v: c.health.known(v["service"]), note="first call", is_cached=True),
    row("Health.watch", _HEALTH, lambda c, v: _first(c.health.watch(v["service"])), note=_FIRST),
    row("Health.checks", "GET /v1/health/checks/$service", lambda c, v: c.health.checks(v["service"])),
    row("Keys.get", "GET /v1/kv/$key", lambda c, v: c.keys.get(v["key"])),
    row("Keys.list", _PREFIX, lambda c, v: c.keys.list(v["prefix"])),
    row("Keys.settings", _PREFIX, lambda c, v: c.keys.settings(v["prefix"]), note="first call", is_cached=True),
    row("Keys.watch", _PREFIX, lambda c, v: _first(c.keys.watch(v["prefix"])), note=_FIRST),
    row("Keys.watch_one", "GET /v1/kv/$key", lambda c, v: _first(c.keys.watch_one(v["key"])), note=_FIRST),
    row("Keys.put", "PUT /v1/kv/$app-new/$new", lambda c, v: c.keys.put(_new_key(v), "value")),
    row("Keys.delete", http.DELETE_KEY, lambda c, v: c.keys.delete(_new_key(v))),
    row("Keys.delete_all", "DELETE /v1/kv/$app-new/$new/?recurse", lambda c, v: c.keys.delete_all(f"{_new_key(v)}/"), returns=False),
    row("Keys.history", _HISTORY, lambda c, v: c.keys.history(f"{v['new']}/key")),
    row("Keys.diff", _HISTORY, lambda c, v: c.keys.diff(f"{v['new']}/key"), before=_TWO_VERSIONS),
    row("Keys.rollback", _HISTORY, _roll_back, note="with the history", before=_TWO_VERSIONS),
    row("Sessions.create", "PUT /v1/session/create", lambda c, v: c.sessions.create(v["new"], ttl=3600)),
    row("Sessions.renew", "PUT /v1/session/renew/$session", lambda c, v: c.sessions.renew(v["session"]), returns=False),
    row("Sessions.end", http.DESTROY_SESSION, lambda c, v: c.sessions.end(v["id"]), returns=False),
    row("Client.lock", "", lambda c, v: _within(c.lock(_new_key(v))), **_WHOLE),
    row("Client.election", "", lambda c, v: _within(c.election(_new_key(v), value="me")), **_WHOLE),
    row("Election.leader", "", lambda c, v: _within(c.election(_new_key(v), value="me"), lambda held: held.leader()), **_WHOLE),
    row("stream.registered", "", lambda c, v: _within(_registered(v)), **_WHOLE),
    row(
        "Registration.report",
        "",
        lambda c, v: _within(_registered(v), lambda own: own.report("alive", PASSING, "new")),
        returns=False,
        **_WHOLE,
    ),
    row(
        "Registration.update",
        "",
        lambda c, v: _within(_registered(v), lambda own: own.update(Service(v["new"], port=81, checks=[Check(id="alive")]))),
        returns=False,
        **_WHOLE,
    ),
)

NO_REQUEST: Final = "sends no request"
REASONS: Final = {"Client.close": NO_REQUEST, "Health.avoid": NO_REQUEST, "Lock.lost": NO_REQUEST}
