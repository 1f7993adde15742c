"""``Client``, the entry point of the asynchronous client.

Its components are imported by the first ``Client()``, not with this module: importing asyncio alone takes longer than a CLI command may
take.
"""

import math
from types import TracebackType
from typing import Self, cast

from rostra.client.arguments import checked
lazy from rostra.client.agent import Agent
lazy from rostra.client.catalog import Catalog
lazy from rostra.client.choosing import Chooser
lazy from rostra.client.health import Health
lazy from rostra.client.http import Http
lazy from rostra.client.key_settings import new_settings_cache
lazy from rostra.client.keys import Keys
lazy from rostra.client.locks import Election, Lock
lazy from rostra.client.sessions import Sessions
lazy from rostra.client.settings import Settings


class Client:
    """A client for one rostra or Consul agent. Create one per application, and use it in all tasks of an event loop::

        async with Client() as client:
            instance = await client.health.choose("web")

    The address is ``HOST:PORT``, ``http://``, ``https://`` or ``unix://``. Omitted arguments are read from the environment variables of
    Consul's commands (``CONSUL_HTTP_ADDR``, ``CONSUL_HTTP_TOKEN``, ``CONSUL_CACERT`` …). ``timeout`` covers one call including retries, and
    is longer than the 7 s that an agent waits for a new leader; each call also accepts its own timeout.
    """

    agent: Agent
    catalog: Catalog
    health: Health
    keys: Keys
    sessions: Sessions

    @checked
    def __init__(
        self,
        address: str = "",
        *,
        token: str = "",
        token_file: str = "",
        datacenter: str = "",
        timeout: float | None = 10.0,
        ca_file: str = "",
        ca_path: str = "",
        client_cert: str = "",
        client_key: str = "",
        tls_server_name: str = "",
        answer_size_max: int = 256 * 1024 * 1024,
    ) -> None:
        settings = Settings(
            address=address,
            token=token,
            token_file=token_file,
            datacenter=datacenter,
            timeout=math.inf if timeout is None else timeout,
            ca_file=ca_file,
            ca_path=ca_path,
            client_cert=client_cert,
            client_key=client_key,
            tls_server_name=tls_server_name,
            answer_size_max=answer_size_max,
        )
        self._http = Http(settings)
        self._chooser = Chooser(self._http)
        self._settings = new_settings_cache(self._http)
        self.agent = Agent(self._http)
        self.catalog = Catalog(self._http)
        self.health = Health(self._http, self._chooser)
        self.keys = Keys(self._http, self._settings)
        self.sessions = Sessions(self._http)

    @checked
    def lock(
        self, key: str, *, value: bytes | str = b"", ttl: float = 15.0, lock_delay: float | None = None, wait: float | None = None
    ) -> Lock:
        """A distributed lock, held by one process at a time::

            async with client.lock("jobs/report") as lock:
                ...

        If the holder dies, the lock is free after one to two times the ``ttl`` (at least 10 s) and the ``lock_delay``. Raises ``LockTaken``
        if it is not free within ``wait``; a free lock is taken even with ``wait=0``.

        By default, the ``lock_delay`` is the ``ttl``, but 15 to 60 s. A shorter one allows two holders if the agent leaves the cluster."""
        return Lock(self._http, key, cast(bytes, value), ttl, lock_delay, wait)

    @checked
    def election(
        self, key: str, *, value: bytes | str = b"", ttl: float = 15.0, lock_delay: float | None = None, wait: float | None = None
    ) -> Election:
        """Like ``lock``: the caller is the leader within ``async with``. Its ``value`` identifies it to the other candidates."""
        return Election(self._http, key, cast(bytes, value), ttl, lock_delay, wait)

    async def close(self) -> None:
        """Stops the watches behind ``health.choose`` and ``keys.settings``, and closes all connections."""
        await self._chooser.close()
        await self._settings.close()
        await self._http.close()

    async def __aenter__(self) -> Self:
        self._http.open()
        return self

    async def __aexit__(self, _: type[BaseException] | None, __: BaseException | None, ___: TracebackType | None) -> None:
        await self.close()
