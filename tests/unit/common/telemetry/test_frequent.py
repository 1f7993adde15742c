"""Events that are logged for each request read as any other, whichever way their lines are made."""

import json
import logging
import re

import pytest

from rostra.common.telemetry import logs
from rostra.common.telemetry.frequent import FrequentEvent

from .root_logger import _root  # noqa: F401 - restores the log

LOG = logging.getLogger("rostra.gateway.http")
EVENT = FrequentEvent(LOG, "request finished", "url", "from", "status")
OCCURRENCES = [("/v1/kv/a b", "unix", 200), ("/v1/kv/\n\u202eé", "127.0.0.1:8", 404)]


def lines_of(output: str) -> list[str]:
    """Without their times."""
    return [re.sub(r"^\S+Z ", "", line) for line in output.splitlines()]


def by_records() -> None:
    for url, client, status in OCCURRENCES:
        LOG.debug("request finished", extra={"url": url, "from": client, "status": status})


def test_lines_are_those_of_records(capsys: pytest.CaptureFixture[str], tmp_path) -> None:
    file = tmp_path / "rostra.log"
    logs.configure("debug", file=str(file))
    by_records()
    wanted = capsys.readouterr().out
    EVENT.write(OCCURRENCES)
    found = capsys.readouterr().out
    assert lines_of(found) == lines_of(wanted)
    assert len(lines_of(found)) == 2
    assert re.match(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z \[DEBUG\] ", found)
    assert file.read_text(encoding="utf-8") == wanted + found


def test_json_has_an_object_for_each(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("debug", as_json=True)
    EVENT.write(OCCURRENCES)
    entries = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(entry["url"], entry["from"], entry["status"]) for entry in entries] == OCCURRENCES


def test_a_tap_counts_each(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    heard: list[None] = []
    with logs.tapped("debug", as_json=False, notify=lambda: heard.append(None)) as tap:
        EVENT.write(OCCURRENCES)
    assert len(heard) == len(tap.take()[0]) == 2
    assert capsys.readouterr().out == ""


def test_above_its_level_nothing_is_logged(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    EVENT.write(OCCURRENCES)
    assert capsys.readouterr().out == ""
