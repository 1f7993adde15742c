"""The ACL tokens that the agent itself uses. They come from the configuration, and ``PUT /v1/agent/token/:type`` changes them at run time.

Each token has a *slot*, which is the ``:type`` in that path. The later change wins, whether it was made through the API or in the
configuration. Changes through the API are stored in the data directory, and the processes of a node exchange them through its gossip
process. Without a directory or ``acl.enable_token_persistence``, a process keeps them in memory.
"""

import logging
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

from rostra.agent.token_file import OLD_SLOTS, SLOTS, ApiToken, TokenFile
from rostra.common.files.disk_threads import on_disk
from rostra.common.model.secret import SECRET_REQUIREMENT, is_secret
from rostra.config.settings import Acl, AclTokens
from rostra.errors import BadRequest, Conflict, NotFound, RostraError
from rostra.v1.processes_pb2 import TokenChange

log = logging.getLogger("rostra.agent")

FILE: Final = "acl-tokens.json"


class AgentTokens:
    """The agent's current tokens. Each property returns a token's secret; an empty string stands for the anonymous token."""

    def __init__(self, acl: Acl, directory: Path | None, role: str = "gossip", *, accepts_plain_file: bool = True) -> None:
        """``role`` is the process's first role. Raises ``RostraError`` if the file is corrupt.

        Consul and older releases ignore their file unless ``acl.enable_token_persistence`` is set explicitly, so its tokens may be long
        outdated. ``accepts_plain_file`` says whether they count.
        """
        self._file: TokenFile | None = None
        if directory is not None and acl.token_persistence:
            self._file = TokenFile(directory / FILE, role, accepts_plain=accepts_plain_file)
        self._configured = acl.tokens
        self._set_by_api: Mapping[str, ApiToken] = {}
        """By slot. It is replaced at each change, because disk threads read it."""
        self._tokens: Mapping[str, str] = {}
        self._listeners: list[Callable[[], None]] = []
        found = self._read()
        self._apply(found)
        if self._set_by_api != found:
            self._try_to_store()
        self._warn_of_overrides()
        if self._file is not None and self._file.has_ignored_tokens:
            advice = "to use them, set acl.enable_token_persistence = true"
            log.warning("ignoring the tokens that Consul or an older release has stored", extra={"file": self._file.path, "advice": advice})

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
        """Reads the token file for a reload, and returns a function that applies it and the ``configured`` tokens. Raises ``RostraError``
        if the file is corrupt."""
        found = self._read()

        def apply() -> None:
            self._configured = configured
            self._apply_and_store_later(found)
            self._warn_of_overrides()

        return apply

    async def set(self, slot: str, secret: str) -> int:
        """Replaces a token, and returns the version of that change. An empty secret removes the token. Raises ``NotFound`` for an unknown
        slot. If the file cannot be written, raises ``RostraError`` and changes nothing."""
        slot = _validated_slot(slot, secret)
        change = {slot: ApiToken(secret, self._next_version(slot)).with_configured(getattr(self._configured, slot))}
        if self._file is not None:
            try:
                await on_disk(self._file.store, lambda: change)
            except RostraError as error:
                raise RostraError(f"nothing was changed: {error}") from error
        self._apply(change)
        _log_change(slot, secret)
        return change[slot].version

    async def follow(self, slot: str, secret: str, version: int = 0) -> None:
        """Applies and stores a token that another process of the node has set. An older release sends no ``version``.

        Raises ``RostraError`` if the token is in use but not stored, and ``Conflict`` if a change with a later version is known.
        """
        slot = _validated_slot(slot, secret)
        is_new = slot not in self._set_by_api or self._set_by_api[slot].secret != secret
        if version or is_new:
            self._apply({slot: ApiToken(secret, version or self._next_version(slot))})
        if self._set_by_api[slot].secret != secret:
            raise Conflict("it has a token that was set at a later time: check the clocks, and set the token again")
        if self._file is not None:
            await on_disk(self._file.store, lambda: self._set_by_api)
        if is_new:
            _log_change(slot, secret)

    def changes(self) -> list[TokenChange]:
        """Returns the last change of each token through the API, for the node's other processes."""
        return [
            TokenChange(type=slot, secret=each.secret, version=each.version, superseded_by=sorted(each.superseded_by))
            for slot, each in self._set_by_api.items()
        ]

    def merge(self, changes: Iterable[TokenChange]) -> bool:
        """Applies the ``changes`` of another process, unless later ones are known. Returns whether any was new."""
        valid = [each for each in changes if each.type in SLOTS and is_secret(each.secret)]
        return self._apply_and_store_later(
            {each.type: ApiToken(each.secret, each.version, frozenset(each.superseded_by)) for each in valid}
        )

    @property
    def overriding(self) -> Mapping[str, str]:
        """The secrets that are used instead of the configured ones, by slot."""
        return {slot: each.secret for slot, each in self._set_by_api.items() if each.overrides(getattr(self._configured, slot))}

    def _warn_of_overrides(self) -> None:
        for slot, secret in self.overriding.items():
            if getattr(self._configured, slot) not in ("", secret):
                advice = f"to use the configured one, pass it to rostra acl set-agent-token {slot}"
                log.warning("the configured token is overridden by a later change through the API", extra={"token": slot, "advice": advice})

    def _next_version(self, slot: str) -> int:
        return max(time.time_ns(), self._set_by_api[slot].version + 1 if slot in self._set_by_api else 0)

    def _read(self) -> Mapping[str, ApiToken]:
        return self._file.read() if self._file is not None else {}

    def _apply(self, changes: Mapping[str, ApiToken]) -> None:
        merged = {**self._set_by_api, **{slot: each.merged(self._set_by_api.get(slot)) for slot, each in changes.items()}}
        self._set_by_api = {slot: each.with_configured(getattr(self._configured, slot)) for slot, each in merged.items()}
        self._activate({**{slot: getattr(self._configured, slot) for slot in SLOTS}, **self.overriding})

    def _apply_and_store_later(self, changes: Mapping[str, ApiToken]) -> bool:
        """Returns whether anything has changed. It does not wait for the disk, because no request is acknowledged."""
        before = self._set_by_api
        self._apply(changes)
        has_changed = self._set_by_api != before
        if has_changed and self._file is not None:
            on_disk(self._try_to_store)
        return has_changed

    def _try_to_store(self) -> None:
        try:
            if self._file is not None:
                self._file.store(lambda: self._set_by_api)
        except RostraError as error:  # a full disk must not stop the process
            log.warning("failed to store the agent tokens", extra={"reason": error})

    def _activate(self, tokens: Mapping[str, str]) -> None:
        if tokens == self._tokens:
            return
        self._tokens = tokens
        if self.recovery in [secret for slot, secret in tokens.items() if secret and slot != "agent_recovery"]:
            log.warning("the recovery token has the same secret as another token, which can therefore control this agent")
        for changed in tuple(self._listeners):
            changed()


def _validated_slot(slot: str, secret: str) -> str:
    """Returns the current name of the slot. Raises ``NotFound`` or ``BadRequest``."""
    slot = OLD_SLOTS.get(slot, slot)
    if slot not in SLOTS:
        raise NotFound(f'Token "{slot}" is unknown')
    if not is_secret(secret):
        raise BadRequest(f"Token: expected a {SECRET_REQUIREMENT}", field="Token")
    return slot


def _log_change(slot: str, secret: str) -> None:
    log.info("agent token set through the API" if secret else "agent token removed through the API", extra={"token": slot})
