"""The agent tokens that were set through the API, and their file.

The file has Consul's format, so that Consul and older releases can read it. They ignore the additional key ``rostra``, and drop it when
they write the file. The result is a *plain* file.

A process whose configured token has not changed keeps the API's token, so that a partly deployed configuration does not bring back the old
one. If a process and the gossip process both lose their directories, the process uses its configuration until a process that has the change
connects.
"""

import contextlib
import fcntl
import hashlib
import os
from collections.abc import Callable, Generator, Mapping
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from rostra.common.files.durable import replace_file
from rostra.common.model.secret import SECRET_REQUIREMENT, is_secret
from rostra.errors import RostraError

SLOTS: Final = ("default", "agent", "agent_recovery", "dns", "config_file_service_registration", "replication")
OLD_SLOTS: Final[Mapping[str, str]] = {
    "agent_master": "agent_recovery",
    "acl_agent_master_token": "agent_recovery",
    "acl_agent_token": "agent",
    "acl_replication_token": "replication",
    "acl_token": "default",
}
"""Maps older slot names, which the API still accepts, to current ones. Until 1.11, Consul also used ``agent_master`` in the file."""
_OWN_KEY: Final = "rostra"


class ApiToken(Struct, frozen=True):
    """The last change of one token through the API."""

    secret: str
    """Empty if the token was removed."""
    version: int = 0
    """Greater for a later change: the Unix time in nanoseconds, unless a clock is wrong. 0 if the token comes from a plain file."""
    superseded_by: frozenset[str] = frozenset()
    """The digests of the secrets that were configured after this change. A process with one of them uses its configuration."""
    last_configured: str = ""
    """The digest of the secret that this process's configuration last had. Empty until the process has seen this change."""

    def overrides(self, configured: str) -> bool:
        return _digest(configured) not in self.superseded_by

    def with_configured(self, configured: str) -> ApiToken:
        """Notes the configured secret. A new one supersedes this token, except if a secret that was not in use has been deleted."""
        before, now = self.last_configured, _digest(configured)
        was_in_use = before in (*self.superseded_by, _digest(self.secret))
        if before not in ("", now) and (configured or was_in_use):
            return replace(self, superseded_by=self.superseded_by | {now}, last_configured=now)
        return replace(self, last_configured=now)

    def is_same_change(self, other: ApiToken) -> bool:
        return (self.version, self.secret) == (other.version, other.secret)

    def merged(self, other: ApiToken | None) -> ApiToken:
        """Returns the later of two changes. If the versions are equal, ``self`` counts as later."""
        if other is not None and self.is_same_change(other):
            last_configured = other.last_configured or self.last_configured
            return replace(self, superseded_by=self.superseded_by | other.superseded_by, last_configured=last_configured)
        return other if other is not None and other.version > self.version else self


class _Details(Struct, omit_defaults=True):
    """The part of a token that Consul's format cannot hold."""

    version: int
    superseded_by: list[str] = []
    last_configured: dict[str, str] = {}
    """By role, because the processes that share a directory may have different configurations."""
    secret: str | None = None
    """Set instead of Consul's key if the token is removed or superseded."""


class TokenFile:
    """The file as the process with ``role`` sees it. All methods block. A plain file counts as empty unless ``accepts_plain`` is set."""

    def __init__(self, path: Path, role: str, *, accepts_plain: bool) -> None:
        self.path = path
        self.has_ignored_tokens = False
        """Whether the file was plain and had tokens, but did not count."""
        self._role = role
        self._accepts_plain = accepts_plain

    def read(self) -> dict[str, ApiToken]:
        """Returns the tokens by slot. Raises ``RostraError`` if the file is corrupt."""
        return {slot: self._token(details) for slot, details in self._read().items()}

    def store(self, tokens: Callable[[], Mapping[str, ApiToken]]) -> None:
        """Merges tokens into the file. Raises ``RostraError``. ``tokens`` is called under the lock, so that no older state is written
        last."""
        try:
            with self._locked():
                found = self._read()
                wanted = found | {slot: self._merged(token, found.get(slot)) for slot, token in tokens().items()}
                if wanted != found:
                    replace_file(self.path, _encode(wanted))
        except OSError as error:
            raise RostraError(f"cannot write {self.path}: {error.strerror}") from error

    def _token(self, details: _Details) -> ApiToken:
        last_configured = details.last_configured.get(self._role, "")
        return ApiToken(details.secret or "", details.version, frozenset(details.superseded_by), last_configured)

    def _merged(self, token: ApiToken, found: _Details | None) -> _Details:
        of_others: dict[str, str] = {}
        if found is not None:
            if found.version > token.version:
                return found
            if token.is_same_change(stored := self._token(found)):
                token, of_others = stored.merged(token), found.last_configured
        return _Details(token.version, sorted(token.superseded_by), of_others | {self._role: token.last_configured}, token.secret)

    def _read(self) -> dict[str, _Details]:
        """Returns the details by slot, each with its secret. Keys of other versions are ignored."""
        try:
            content = msgspec.json.decode(self.path.read_bytes(), type=dict[str, object])
            details = msgspec.convert(content.get(_OWN_KEY, {}), type=dict[str, _Details])
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise RostraError(f"{self.path}: cannot read the stored tokens: {error}") from None
        except (UnicodeDecodeError, msgspec.DecodeError) as error:
            raise RostraError(
                f"{self.path}: cannot read the stored tokens: {error}. Delete the file, start again, and set the tokens again with "
                "rostra acl set-agent-token"
            ) from None
        found = {slot: each for slot, each in details.items() if slot in SLOTS and each.secret is not None and is_secret(each.secret)}
        for name in (*OLD_SLOTS, *SLOTS):
            slot, secret = OLD_SLOTS.get(name, name), content.get(name, "")
            if not isinstance(secret, str) or not is_secret(secret):
                raise RostraError(f"{self.path}: {name}: expected a {SECRET_REQUIREMENT}")
            if secret:
                found[slot] = replace(details.get(slot, _Details(0)), secret=secret)
        self.has_ignored_tokens = bool(found) and _OWN_KEY not in content and not self._accepts_plain
        return {} if self.has_ignored_tokens else found

    @contextlib.contextmanager
    def _locked(self) -> Generator[None]:
        lock = os.open(self.path.with_suffix(".turn"), os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            with contextlib.suppress(OSError):  # a file system without locks
                fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            os.close(lock)


def _encode(tokens: Mapping[str, _Details]) -> bytes:
    """``agent_recovery`` is stored under its old name, so that Consul 1.8 can read the file."""
    in_use = {slot: each.secret for slot, each in tokens.items() if each.secret and not each.superseded_by}
    plain = {"agent_master" if slot == "agent_recovery" else slot: secret for slot, secret in in_use.items()}
    details = {slot: replace(each, secret=None) if slot in in_use else each for slot, each in tokens.items()}
    return msgspec.json.encode({**plain, _OWN_KEY: details})


def _digest(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
