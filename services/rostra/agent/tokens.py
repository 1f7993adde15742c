"""The ACL tokens that the agent itself uses. They come from the configuration, and ``PUT /v1/agent/token/:type`` changes them at run time.

Each token has a *slot*, which is the ``:type`` in that path. With ``acl.enable_token_persistence``, tokens set through the API are stored
in ``acl-tokens.json`` in the data directory, in Consul's format. As in Consul, the file then takes precedence over the configuration;
without the setting, it is neither read nor written. A process without a data directory keeps such tokens in memory.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.disk_threads import on_disk
from rostra.common.files.durable import replace_file
from rostra.common.model.secret import SECRET_REQUIREMENT, is_secret
from rostra.config.settings import Acl, AclTokens
from rostra.errors import BadRequest, NotFound, RostraError

log = logging.getLogger("rostra.agent")

FILE: Final = "acl-tokens.json"
SLOTS: Final = ("default", "agent", "agent_recovery", "dns", "config_file_service_registration", "replication")
OLD_SLOTS: Final[Mapping[str, str]] = {
    "agent_master": "agent_recovery",
    "acl_agent_master_token": "agent_recovery",
    "acl_agent_token": "agent",
    "acl_replication_token": "replication",
    "acl_token": "default",
}
"""Maps older slot names, which the API still accepts, to current ones. Until 1.11, Consul also used ``agent_master`` in the file."""


class AgentTokens:
    """The agent's current tokens. Each property returns a token's secret; an empty string stands for the anonymous token."""

    def __init__(self, acl: Acl, directory: Path | None) -> None:
        """Raises ``RostraError`` if the file is corrupt. If ``directory`` is None, nothing is stored."""
        self._file = directory / FILE if directory is not None and acl.token_persistence else None
        self._is_stored_elsewhere = directory is None and acl.token_persistence
        """Whether tokens are persistent, but another process of the node has the file."""
        self.set_by_api: Mapping[str, str] = {}
        """The secrets that replace the configured ones, by slot."""
        self.after_set: Callable[[], Awaitable[None]] | None = None
        """A callback that is awaited before a change through the API is acknowledged."""
        self._stored: Mapping[str, str] = {}
        """The secrets in the token file, by slot. They survive a reload."""
        self._tokens: Mapping[str, str] = {}
        self._listeners: list[Callable[[], None]] = []
        self._writing = asyncio.Lock()
        self.prepare(acl.tokens)()

    def __repr__(self) -> str:
        return f"AgentTokens({', '.join(slot for slot in SLOTS if self._tokens[slot])})"

    @property
    def for_requests(self) -> str:
        """The token for requests that carry none."""
        return self._tokens["default"]

    @property
    def for_agent(self) -> str:
        """The token for the agent's own actions: registering its node, sending coordinates, and removing services."""
        return self._tokens["agent"] or self._tokens["default"]

    @property
    def for_dns(self) -> str:
        return self._tokens["dns"] or self._tokens["default"]

    @property
    def for_definitions(self) -> str:
        """The token for services and checks that are defined in configuration files without a token."""
        return self._tokens["config_file_service_registration"] or self._tokens["default"]

    @property
    def recovery(self) -> str:
        """The token that permits operating this agent without servers. If it is empty, there is none, and no request may match it."""
        return self._tokens["agent_recovery"]

    @property
    def for_replication(self) -> str:
        return self._tokens["replication"]

    def listen(self, changed: Callable[[], None]) -> Callable[[], None]:
        """Calls ``changed`` after each change. Returns a function that unsubscribes."""
        self._listeners.append(changed)
        return lambda: self._listeners.remove(changed)

    def prepare(self, configured: AclTokens) -> Callable[[], None]:
        """Reads the token file, and returns a function that applies both the file and the ``configured`` tokens. Used at startup and
        reload.

        As in Consul, a reload drops tokens that were set through the API but are not in the file. Raises ``RostraError`` if the file is
        corrupt.
        """
        before, found = self._stored, _read(self._file) if self._file is not None else self._stored

        def apply() -> None:
            stored = found if self._stored is before else self._stored  # the API has written the file meanwhile
            self._stored = self.set_by_api = stored
            for slot, secret in stored.items():
                if getattr(configured, slot) not in ("", secret):
                    log.warning(
                        "the configured token is overridden by one set through the API: "
                        "to use the configured token, remove the other one from the file and reload",
                        extra={"token": slot, "file": self._file},
                    )
            self._activate({**{slot: getattr(configured, slot) for slot in SLOTS}, **stored})

        return apply

    async def set(self, slot: str, secret: str) -> None:
        """Replaces a token; an empty secret removes it. Raises ``NotFound`` for an unknown slot. If the file cannot be written, raises
        ``RostraError`` and changes nothing."""
        await self._set(slot, secret, is_origin=True)

    async def follow(self, slot: str, secret: str) -> None:
        """Applies a token that another process of the node has set. If both share a data directory, the file already contains it."""
        await self._set(slot, secret, is_origin=False)

    async def _set(self, slot: str, secret: str, *, is_origin: bool) -> None:
        """Applies a token. ``is_origin`` is true if the API request came to this process, and false if another process passed it on."""
        slot = OLD_SLOTS.get(slot, slot)
        if slot not in SLOTS:
            raise NotFound(f'Token "{slot}" is unknown')
        if not is_secret(secret):
            raise BadRequest(f"Token: expected a {SECRET_REQUIREMENT}", field="Token")
        async with self._writing:
            if not is_origin and self.set_by_api.get(slot) == secret:
                return
            before = self._stored if is_origin or self._file is None else await on_disk(_read, self._file)
            stored = {name: value for name, value in {**before, slot: secret}.items() if value}
            if self._file is not None and (is_origin or stored != before):
                await on_disk(_write, self._file, stored)
            if self._file is not None or self._is_stored_elsewhere:
                self._stored = stored
            self.set_by_api = {**self.set_by_api, slot: secret}
            self._activate({**self._tokens, slot: secret})
        if self.after_set is not None:
            await self.after_set()
        log.info("agent token set through the API" if secret else "agent token removed through the API", extra={"token": slot})

    def _activate(self, tokens: Mapping[str, str]) -> None:
        if tokens == self._tokens:
            return
        self._tokens = tokens
        if self.recovery in [secret for slot, secret in tokens.items() if secret and slot != "agent_recovery"]:
            log.warning("the recovery token has the same secret as another token, which can therefore control this agent")
        for changed in tuple(self._listeners):
            changed()


def _read(file: Path) -> Mapping[str, str]:
    """Returns the stored secrets by slot. Keys of other versions are ignored."""
    try:
        found = msgspec.json.decode(file.read_bytes(), type=dict[str, object])
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise RostraError(f"{file}: cannot read the stored tokens: {error}") from None
    except (UnicodeDecodeError, msgspec.DecodeError) as error:
        raise RostraError(
            f"{file}: cannot read the stored tokens: {error}. Delete the file, start again, and set the tokens again with "
            "rostra acl set-agent-token"
        ) from None
    stored = {}
    for name in (*OLD_SLOTS, *SLOTS):
        secret = found.get(name, "")
        if not isinstance(secret, str) or not is_secret(secret):
            raise RostraError(f"{file}: {name}: expected a {SECRET_REQUIREMENT}")
        if secret:
            stored[OLD_SLOTS.get(name, name)] = secret
    return stored


def _write(file: Path, stored: Mapping[str, str]) -> None:
    """Writes the token file. ``agent_recovery`` is stored under its old name, so that Consul 1.8 can read the file."""
    names = {"agent_recovery": "agent_master"}
    content = json.dumps({names.get(slot, slot): secret for slot, secret in stored.items()}, separators=(",", ":"))
    try:
        replace_file(file, content.encode())
    except OSError as error:
        raise RostraError(f"nothing was changed: cannot write {file}: {error.strerror}") from error
