"""Computes the difference between two responses of a console list, so that a watching page receives only the changes. Does no I/O."""

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from rostra.gateway.api.base.messages import Fields

type RowKey = Callable[[Fields], str]

ROW_KEYS: Final[Mapping[str, RowKey]] = {
    "services": lambda row: str(row["name"]),
    "nodes": lambda row: str(row["name"]),
    "instances": lambda row: msgspec.json.encode([row["node"], row["id"]]).decode(),
    "locks": lambda row: str(row["key"]),
}
"""The lists whose rows have a key. Other responses are sent whole after each change."""

TIME_DEPENDENT_FIELDS: Final = frozenset({"index", "now_ms", "reaches_ms", "per_step"})
"""Fields that change merely because time passes. They cause no event; a page gets them with the next real change."""


def differs(before: Fields, after: Fields) -> bool:
    """Whether a page would display something different."""
    return any(before.get(name) != value for name, value in after.items() if name not in TIME_DEPENDENT_FIELDS)


def difference(before: Fields, after: Fields, key: RowKey) -> dict[str, Any]:
    """Returns the change event for a list. ``top`` has the changed fields other than ``rows``, ``set`` the new and changed rows by key, and
    ``gone`` the keys of removed rows. ``order`` has the keys of all rows; it is omitted if no row was added or moved."""
    old, new = ({key(row): row for row in response["rows"]} for response in (before, after))
    found = {
        "top": {name: value for name, value in after.items() if name != "rows" and before.get(name) != value},
        "set": {name: row for name, row in new.items() if old.get(name) != row},
        "gone": [name for name in old if name not in new],
    }
    order = list(new)
    return found if [name for name in old if name in new] == order else {**found, "order": order}
