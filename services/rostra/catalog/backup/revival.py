"""Finds the ACL records that the caller of a restore wants to revive, among the records of the backup file. Pure.

In a secure cluster, a policy, role, auth method or binding rule that was deleted after the backup stays deleted, unless the caller names it
with a flag such as ``-revive-auth-method``.
"""

from collections.abc import Sequence

from rostra.catalog.store.access_tables import AccessTables, access_key
from rostra.common.backup.records import REVIVABLE, identify, shown
from rostra.common.model.access import RESERVED, AccessRecord, BindingRule
from rostra.common.model.catalog import Revived
from rostra.errors import BadRequest


def named_records(names: Revived, saved: Sequence[AccessRecord]) -> list[AccessRecord]:
    """Returns the records that ``names`` refers to, each once. Raises ``BadRequest`` for a name that is built in or not in the file."""
    found: dict[tuple[type, str], AccessRecord] = {}
    for kind, row in REVIVABLE.items():
        records = [each for each in saved if isinstance(each, kind)]
        by_name = {identify(each)[1].lower(): each for each in records} | {access_key(each): each for each in records}
        for name in getattr(names, row.field):
            if (record := by_name.get(name.lower())) is None:
                advice = "rostra snapshot inspect -rules lists its contents"
                raise BadRequest(f'nothing was restored: {row.flag}: the file does not contain "{shown(name)}". {advice}', field=row.flag)
            if access_key(record).startswith(RESERVED):
                raise BadRequest(f'nothing was restored: {row.flag}: "{shown(name)}" is built in', field=row.flag)
            found[kind, access_key(record)] = record
    return list(found.values())


def by_id(records: Sequence[AccessRecord]) -> Revived | None:
    """Returns the records' keys in the form that the log stores, or None if there are no records."""
    keys = {row.field: tuple(access_key(each) for each in records if isinstance(each, kind)) for kind, row in REVIVABLE.items()}
    return Revived(**keys) if records else None


def require_auth_methods(records: Sequence[AccessRecord], revived: Revived, now: AccessTables) -> None:
    """Raises ``BadRequest`` for a binding rule whose auth method stays deleted."""
    for rule in records:
        if isinstance(rule, BindingRule) and (key := rule.auth_method.lower()) not in now.auth_methods and key not in revived.auth_methods:
            raise BadRequest(
                f"nothing was restored: the auth method of the binding rule {shown(rule.id)} was deleted. "
                f"Add -revive-auth-method {shown(rule.auth_method)}",
                field="revive-binding-rule",
            )
