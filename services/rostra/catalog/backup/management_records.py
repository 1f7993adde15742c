"""Keeps a restore from reopening the ACL bootstrap, or from removing the last management token. Pure.

It applies to clusters that are not secure. A secure cluster keeps more (``rostra.catalog.core.restore_trust``).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from rostra.catalog.core.restore_trust import is_management
from rostra.catalog.store.access_tables import SINGLETON_KEY, AccessTable, AccessTables, access_key
from rostra.common.backup.records import Record
from rostra.common.model.access import ANONYMOUS_TOKEN, MANAGEMENT_POLICY, AccessRecord, Link, Role, Token


class ManagementRecords:
    """The current records that a restore adds to those of its file. ``saved`` are the file's ACL records, and ``has_bootstrap`` is whether
    the file records an ACL bootstrap."""

    def __init__(self, saved: Sequence[AccessRecord], *, has_bootstrap: bool, now_ns: int) -> None:
        tokens = [each for each in saved if isinstance(each, Token)]
        roles = {access_key(each): each for each in saved if isinstance(each, Role)}
        self._saved_keys = set(map(access_key, saved))
        self._accessor_by_secret = {each.secret_id: access_key(each) for each in tokens}
        self._has_bootstrap = has_bootstrap
        self._now_ns = now_ns
        self._has_management = any(self._valid_management(tokens, roles))
        self._kept_count = 0

    def missing(self, current: AccessTables) -> list[Record]:
        """Returns the records of ``current`` that must be restored after those of the file."""
        tokens = [] if self._has_management else list(self._tokens_to_keep(current))
        self._kept_count = len(tokens)
        records: list[Record] = [*self._built_in(current), *tokens] if tokens else []
        if not self._has_bootstrap and (bootstrap := current.bootstraps.get(SINGLETON_KEY)) is not None:
            records.append(bootstrap)
        return records

    def warnings(self) -> list[str]:
        """Returns a warning if the last call of ``missing`` returned management tokens."""
        if not self._kept_count:
            return []
        return [f"The backup has no management token, so the current ones were kept: {self._kept_count}"]

    def _valid_management(self, tokens: Iterable[Token], roles: Mapping[str, Role] | AccessTable[Role]) -> Iterator[Token]:
        return (each for each in tokens if is_management(each, roles) and not 0 < each.expiration_time_ns <= self._now_ns)

    def _tokens_to_keep(self, current: AccessTables) -> Iterator[Token]:
        """Yields the management tokens, each linked only to the management policy, because the file may lack their roles and other
        policies. A login's token is omitted, because the file may lack the auth method that could revoke it."""
        for token in self._valid_management(current.tokens, current.roles):
            key = access_key(token)
            if not token.auth_method and self._accessor_by_secret.get(token.secret_id, key) == key:
                yield replace(token, policies=(Link(MANAGEMENT_POLICY),), roles=())

    def _built_in(self, current: AccessTables) -> Iterator[Record]:
        """Yields the built-in records that the file lacks. The leader would create them only after the restore."""
        if MANAGEMENT_POLICY not in self._saved_keys and (policy := current.policies.get(MANAGEMENT_POLICY)) is not None:
            yield policy
        if ANONYMOUS_TOKEN not in self._saved_keys and (anonymous := current.tokens.get(ANONYMOUS_TOKEN)) is not None:
            yield Token(anonymous.accessor_id, anonymous.secret_id, anonymous.description, create_time_ns=anonymous.create_time_ns)
