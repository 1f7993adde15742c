"""The synchronous client, for threads, scripts and WSGI applications::

    from rostra.client.sync import Client

    with Client() as client:
        instance = client.health.choose("web")

Each method runs the async method of the same name from ``rostra.client`` in a background event loop (see ``portal``). There is thus only
one implementation, and all threads share watches, locks and connections.

Each method is declared in one line: the descriptor ``Blocking`` copies the signature of the async method, for readers and type checkers. A
generated module would need more code, which could become outdated.
"""

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import update_wrapper, wraps
from types import TracebackType
from typing import Any, Concatenate, Self

from rostra.client import agent, catalog, client, health, keys, locks, portal, sessions, stream
from rostra.client.arguments import checked
from rostra.client.errors import ClientError
from rostra.client.portal import run
from rostra.client.values import Instance, KeyChange, ServiceChange
from rostra.client.watching import difference


class Part[Inner]:
    """The base of the synchronous wrappers. It holds the async object whose methods the wrapper runs."""

    def __init__(self, inner: Inner) -> None:
        self._inner = inner


class Blocking[**Parameters, Result]:
    """A descriptor that turns an async method into a blocking one."""

    def __init__(self, method: Callable[Concatenate[Any, Parameters], Coroutine[Any, Any, Result]]) -> None:
        self._method = method

    def __get__(self, instance: Part[Any], owner: type) -> Callable[Parameters, Result]:
        @wraps(self._method)
        def blocking(*args: Parameters.args, **options: Parameters.kwargs) -> Result:
            return run(self._method(instance._inner, *args, **options))

        return blocking


class Looping[**Parameters, Result]:
    """A descriptor that turns an async generator method into an ordinary generator. A watch that was waiting at a fork restarts in the
    child."""

    def __init__(self, method: Callable[Concatenate[Any, Parameters], AsyncIterator[Result]]) -> None:
        self._method = method

    def __get__(self, instance: Part[Any], owner: type) -> Callable[Parameters, Iterator[Result]]:
        @wraps(self._method)
        def looping(*args: Parameters.args, **options: Parameters.kwargs) -> Iterator[Result]:
            async def next_one() -> Result:
                return await anext(values)

            values = self._method(instance._inner, *args, **options)
            last: Result | None = None
            is_restarted = False
            while True:
                try:
                    value = run(next_one())
                except portal.Forked:
                    values = self._method(instance._inner, *args, **options)
                    is_restarted = True
                    continue
                yield _relative_to(last, value) if is_restarted else value
                last = value
                is_restarted = False

        return looping


def _relative_to(last: object, first: Any) -> Any:
    """Corrects the first change of a restarted watch, which lists everything as added, and nothing as removed."""
    if not isinstance(last, KeyChange | ServiceChange):
        return first
    added, updated, removed = difference(_by_identity(last), _by_identity(first))
    return replace(first, added=added, updated=updated, removed=removed)


def _by_identity(change: KeyChange | ServiceChange) -> dict[object, Any]:
    if isinstance(change, KeyChange):
        return {entry.key: entry for entry in change.entries}
    return {instance.identity: instance for instance in change.instances}


class Making[**Parameters, Result]:
    """A descriptor that calls a method of the async object, and wraps the result in a synchronous wrapper, such as ``Lock``."""

    def __init__(self, method: Callable[Concatenate[Any, Parameters], Any], part: Callable[[Any], Result]) -> None:
        self._method = method
        self._part = part

    def __get__(self, instance: Part[Any], owner: type) -> Callable[Parameters, Result]:
        @wraps(self._method)
        def making(*args: Parameters.args, **options: Parameters.kwargs) -> Result:
            return self._part(self._method(instance._inner, *args, **options))

        return making


class Agent(Part[agent.Agent]):
    """``client.agent``: see ``rostra.client.agent``."""

    register = Blocking(agent.Agent.register)
    deregister = Blocking(agent.Agent.deregister)
    report = Blocking(agent.Agent.report)
    maintain = Blocking(agent.Agent.maintain)
    services = Blocking(agent.Agent.services)
    checks = Blocking(agent.Agent.checks)


class Catalog(Part[catalog.Catalog]):
    """``client.catalog``: see ``rostra.client.catalog``."""

    services = Blocking(catalog.Catalog.services)
    nodes = Blocking(catalog.Catalog.nodes)


class Health(Part[health.Health]):
    """``client.health``: see ``rostra.client.health``."""

    instances = Blocking(health.Health.instances)
    _choose = Blocking(health.Health.choose)
    known = Blocking(health.Health.known)
    avoid = Blocking(health.Health.avoid)
    checks = Blocking(health.Health.checks)
    watch = Looping(health.Health.watch)

    @checked
    def choose(self, service: str, *, tag: str = "", timeout: float | None = None) -> Instance:
        """Returns one healthy instance, as in the async client. If the list is cached, the call does not involve the background thread,
        which saves most of its time."""
        return self._inner._chooser.choose_cached(service, tag) or self._choose(service, tag=tag, timeout=timeout)


class Keys(Part[keys.Keys]):
    """``client.keys``: see ``rostra.client.keys``."""

    get = Blocking(keys.Keys.get)
    list = Blocking(keys.Keys.list)
    settings = Blocking(keys.Keys.settings)
    put = Blocking(keys.Keys.put)
    delete = Blocking(keys.Keys.delete)
    delete_all = Blocking(keys.Keys.delete_all)
    history = Blocking(keys.Keys.history)
    diff = Blocking(keys.Keys.diff)
    rollback = Blocking(keys.Keys.rollback)
    watch = Looping(keys.Keys.watch)
    watch_one = Looping(keys.Keys.watch_one)


class Sessions(Part[sessions.Sessions]):
    """``client.sessions``: see ``rostra.client.sessions``."""

    create = Blocking(sessions.Sessions.create)
    renew = Blocking(sessions.Sessions.renew)
    end = Blocking(sessions.Sessions.end)


class Lock(Part[locks.Lock]):
    """A lock that is held within ``with``. A thread cannot be cancelled, so check ``is_held`` between the steps of the work. If the lock
    was lost, leaving the block raises ``LockLost``."""

    def lost(self) -> None:
        with suppress(portal.Forked):
            run(self._inner.lost())

    update_wrapper(lost, locks.Lock.lost)  # as ``Blocking`` does, for introspection

    @property
    def fence(self) -> int:
        """A fencing token, which grows with each holder: see ``rostra.client.locks``."""
        return self._inner.fence

    @property
    def is_held(self) -> bool:
        return self._inner.is_held

    def __enter__(self) -> Self:
        try:
            _enter(self._inner)
        except ClientError:
            raise
        except BaseException as error:  # an interrupt may come just after the lock was taken
            if self.is_held:
                self.__exit__(type(error), error, None)
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        _exit(self._inner, kind, error, trace)


class Election(Lock):
    """A leader election: the holder of the lock is the leader."""

    leader = Blocking(locks.Election.leader)


def _with_parameters_of[**Parameters](
    method: Callable[Concatenate[Any, Parameters], None],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, Parameters], None]]:
    return wraps(method)


class Client(Part[client.Client]):
    """A client for one rostra or Consul agent. Create one per application, and use it in all threads. A forked child can keep using it."""

    @_with_parameters_of(client.Client.__init__)
    def __init__(self, *args: Any, **options: Any) -> None:
        inner = client.Client(*args, **options)
        super().__init__(inner)
        self.agent = Agent(inner.agent)
        self.catalog = Catalog(inner.catalog)
        self.health = Health(inner.health)
        self.keys = Keys(inner.keys)
        self.sessions = Sessions(inner.sessions)

    lock = Making(client.Client.lock, Lock)
    election = Making(client.Client.election, Election)
    close = Blocking(client.Client.close)

    def __enter__(self) -> Self:
        run(self._inner.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Registration(Part[stream.Registration]):
    """An application without an agent, which is in the catalog within ``with``: see ``rostra.client.stream``."""

    report = Blocking(stream.Registration.report)
    update = Blocking(stream.Registration.update)

    @property
    def node(self) -> str:
        """The name of the application's node."""
        return self._inner.node

    def __enter__(self) -> Self:
        _enter(self._inner)
        return self

    def __exit__(self, *_: object) -> None:
        _exit(self._inner, None, None, None)


def _enter(block: locks.Lock | stream.Registration) -> None:
    """Enters an async context manager, and keeps the background loop running for its tasks until ``_exit``."""
    with portal.in_use():
        run(block.__aenter__())
        portal.retain(block)


def _exit(block: locks.Lock | stream.Registration, *exception: Any) -> None:
    try:
        run(block.__aexit__(*exception))
    finally:
        portal.release(block)


def _registering[**Parameters](make: Callable[Parameters, stream.Registration]) -> Callable[Parameters, Registration]:
    @wraps(make)
    def registering(*args: Parameters.args, **options: Parameters.kwargs) -> Registration:
        return Registration(make(*args, **options))

    return registering


registered = _registering(stream.registered)
