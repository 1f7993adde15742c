"""How the report of a restore prints its records."""

import pytest

from rostra.catalog.backup.restore_report import ADDED, KEEPS_PERMISSIONS, REMOVED, STAYS_DELETED
from rostra.common.backup.records import TokenChange


@pytest.mark.parametrize(
    ("change", "line"),
    [
        (TokenChange("a1", "web", ADDED), "Token a1 (web) was added"),
        (TokenChange("a1", "", REMOVED, is_management=True), "Management token a1 was removed, because it is not in the backup"),
        (TokenChange("a1", "web", STAYS_DELETED), "Token a1 (web) is in the backup, but was not restored"),
        (TokenChange("a1", "web", KEEPS_PERMISSIONS), "Token a1 (web) keeps its current permissions"),
        (TokenChange("a1", "web", "is new in a later version"), "Token a1 (web) is new in a later version"),
    ],
)
def test_a_token_change_is_printed_in_standard_terms(change, line):
    assert str(change) == line
