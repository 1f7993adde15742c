"""Redirects the application under test to the test's agent, so that it never calls the developer's own agent.

New clients and child processes find the agent in the environment. A ``Client()`` that exists already, such as one created at import, is
modified in place. The client has no hook for that, because only tests need it. So this module finds such clients through the garbage
collector, and changes their private attributes.
"""

import asyncio
import copy
import gc
import os
import ssl
from collections import ChainMap
from collections.abc import Coroutine, Generator
from contextlib import contextmanager
from typing import Any, Final

import pytest

from rostra.client import settings
from rostra.client.client import Client
from rostra.client.settings import Settings
from rostra.testing.agent import EXIT_TIMEOUT_S, Agent

ADDRESS: Final = "CONSUL_HTTP_ADDR"
TOKEN: Final = "CONSUL_HTTP_TOKEN"  # noqa: S105 - the name of a variable
_CLIENT_VARIABLE_PREFIXES: Final = ("CONSUL_HTTP_", "CONSUL_GRPC_", "CONSUL_CA", "CONSUL_CLIENT_", "CONSUL_TLS_")


class _Variables(ChainMap[str, str]):
    """The environment, with the token of the test's agent as a fallback. Its type also marks the settings of a client that was given no
    address.

    The token is not in the environment itself, because a test expects ``Client(agent.url)`` to have no permissions.
    """


@contextmanager
def redirected_to(agent: Agent, patch: pytest.MonkeyPatch) -> Generator[None]:
    """Redirects all clients without an explicit address to ``agent`` during the block. ``patch`` must be the test's own, so that the test's
    changes to the same variables are undone in the right order."""
    original_address = os.environ.get(ADDRESS)
    for name in [name for name in os.environ if name.startswith(_CLIENT_VARIABLE_PREFIXES)]:
        if (name, os.environ[name]) != (TOKEN, agent.token):  # a project may have set the variable to the token in its ``rostra`` marker
            patch.delenv(name)
    for name, value in agent.environment.items():
        if name != TOKEN:
            patch.setenv(name, value)
    variables = _Variables(os.environ, {TOKEN: agent.token})
    original_init = Settings.__init__

    def patched_init(self: Settings, address: str = "", **more: Any) -> None:
        original_init(self, address, **(more if address else {"environ": variables, **more}))

    patch.setattr(Settings, "__init__", patched_init)
    found = [client for client in _clients() if _has_no_address(client._http._settings, original_address)]
    before = {client: (client._http._settings, client._http._tls, client._http._token) for client in found}
    for client, (old, _, _) in before.items():
        new = copy.copy(old)
        new.address, new.agent, new._environ = agent.http_address, settings.AgentAddress(agent.url, is_tls_required=False), variables
        _reconfigure(client, new, None, new.read_token())
    try:
        yield
    finally:
        for client, original in before.items():
            _reconfigure(client, *original)


def _clients() -> list[Client]:
    """Returns all ``Client`` objects. The garbage collector finds them because each object refers to its class."""
    kinds = [Client]
    for kind in kinds:
        # The loop also visits the classes that it appends, and so finds all subclasses.
        kinds += kind.__subclasses__()
    return [each for each in gc.get_referrers(*kinds) if type(each) in kinds and hasattr(each, "_chooser")]


def _has_no_address(old: Settings, original_address: str | None) -> bool:
    """Whether the client was created without an explicit address. ``is`` distinguishes the default from an argument with the same text."""
    return isinstance(old._environ, _Variables) or old.address is settings.DEFAULT_ADDRESS or old.address == original_address


def _reconfigure(client: Client, new: Settings, tls: ssl.SSLContext | None, token: str) -> None:
    """Gives a client new settings, and discards its connections, its list of avoided instances and the data of its watches."""
    http, pool = client._http, client._http._pool
    parts = [part for part in vars(client).values() if part is not http and _is_rostra_component(part) and hasattr(part, "close")]

    async def forget() -> None:
        await asyncio.gather(*(part.close() for part in parts))
        if pool is not None:
            pool.close()

    if pool is not None and not pool.loop.is_closed():
        _run(forget(), pool.loop)
    else:  # the watches have stopped with their loop, but their last values would serve as a fallback
        client._chooser._lists._entries.clear()
        client.keys._settings._entries.clear()
    client._chooser._avoided.clear()
    http._settings, http._agent, http._tls, http._token, http._pool = new, new.agent, tls, token, None


def _run(work: Coroutine[Any, Any, None], loop: asyncio.AbstractEventLoop) -> None:
    """Runs ``work`` on ``loop`` and waits for it, except in an async test, which must not block. The loop of pytest-asyncio is stopped
    between tests, so it may have to be run here."""
    done = asyncio.run_coroutine_threadsafe(work, loop)
    if asyncio._get_running_loop() is None:
        if not loop.is_running():
            loop.run_until_complete(asyncio.wrap_future(done, loop=loop))
        done.result(EXIT_TIMEOUT_S)


def _is_rostra_component(part: object) -> bool:
    """Whether an attribute of a client belongs to rostra. A subclass of ``Client`` may have others."""
    return type(part).__module__.startswith("rostra.client.")
