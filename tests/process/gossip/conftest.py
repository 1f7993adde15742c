"""Agents for one test."""

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process.harness.machines import Site

from .pools import QUICK

_networks = itertools.count(60)


@pytest.fixture
def agents(tmp_path: Path) -> Iterator[Site]:
    with Site(tmp_path, *QUICK, network=f"127.0.{next(_networks)}") as site:
        yield site
