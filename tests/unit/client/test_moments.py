"""Moments in histories that a real agent makes only by chance."""

import json
from collections.abc import Mapping
from datetime import datetime
from types import SimpleNamespace

import pytest

from rostra.client import Conflict, history

EARLY, LATE = "2026-03-01T12:00:00.123456789Z", "2026-03-01T12:00:05Z"


def query_for(moment: int | str, times: Mapping[int, str], *, recurse: bool = False, is_restored: bool = False) -> Mapping[str, str]:
    """How the client asks for the moment, if a key has versions with these indexes and times."""
    versions = [{"Key": "a", "Index": index, "Time": time, "Restored": is_restored} for index, time in times.items()]
    body = json.dumps({"Enabled": True, "CompleteFrom": 5, "Next": "", "Versions": versions})
    dialogue = history.entries("a", recurse, moment if isinstance(moment, int) else datetime.fromisoformat(moment))
    next(dialogue)
    return dialogue.send(SimpleNamespace(status=200, headers={"x-consul-index": "20"}, body=body))[2]


def test_the_time_of_two_versions_means_the_last_one() -> None:
    times = {9: LATE, 8: EARLY, 7: EARLY}
    assert query_for(EARLY, times) == {"version": "8"}
    assert query_for(EARLY, times, recurse=True)["at"] == "8"


def test_a_time_means_its_version_after_the_clock_was_set_back() -> None:
    assert query_for(LATE, {8: EARLY, 7: LATE}) == {"version": "7"}
    assert query_for(LATE, {8: EARLY, 7: LATE}, recurse=True)["at"] == "7"


def test_the_index_of_a_backup_is_refused_once_the_cluster_has_used_it() -> None:
    assert query_for(21, {21: EARLY}, is_restored=True) == {"version": "21"}
    with pytest.raises(Conflict, match="give the time"):
        query_for(20, {20: EARLY}, is_restored=True)
