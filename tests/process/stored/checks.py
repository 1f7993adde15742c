"""What the tests of directories and of backups share."""

import json
from collections.abc import Iterable, Set
from pathlib import Path

import pytest

from ..harness.http import Api
from . import archives
from .clusters import ETCD, Fixture
from .records import values_of


def assert_records(fixture: Fixture, directory: Path, api: Api, kept_fields: frozenset[str]) -> None:
    """Asserts that the catalog has every record, and that ``kept_fields`` have the values that the release gave them."""
    responses = json.loads((directory / archives.RESPONSES).read_text())
    records = list(fixture.catalog_records())
    assert {each.name for each in records} == set(responses), "the release has written other records"
    for record in records:
        stored, found = values_of(kept_fields, responses[record.name]), values_of(kept_fields, record.read(api))
        assert {path: found.get(path) for path in stored} == stored, record.name


def in_tiers(fixtures: Iterable[Fixture], in_ci: Set[str]) -> list[object]:
    """Returns the fixtures as parameters of a test. Those that ``in_ci`` names are in the tier ``ci``."""
    parameters = []
    for fixture in fixtures:
        marks = [pytest.mark.interop("etcd", "etcdctl")] if fixture.kind == ETCD else []
        if str(fixture) in in_ci:
            marks.append(pytest.mark.ci)
        parameters.append(pytest.param(fixture, id=str(fixture), marks=marks))
    return parameters
