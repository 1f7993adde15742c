"""A log line is a constant event with fields, as text or as JSON."""

import json
import logging
import os
import re
import stat
from pathlib import Path

import pytest

from rostra.agent import housekeeping  # noqa: F401 - metrics are there once they are imported
from rostra.common.rpc.caller import acting_for
from rostra.common.telemetry import logs
from rostra.common.telemetry.log_queue import MAX_BYTES
from rostra.common.telemetry.report import log_metrics

from .root_logger import _root as _root


def test_text_has_time_level_module_event_and_fields(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.raft").warning(
        "became leader", extra={"term": 4, "reason": "no one else", "leader": "", "known": None, "sole": True}
    )
    line = capsys.readouterr().out
    assert line[10] == "T"
    assert line[23:] == 'Z [WARN]  raft: became leader: term=4 reason="no one else" leader="" known=none sole=true\n'


def test_an_error_without_a_text_has_its_name(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.agent").error("role failed", extra={"error": MemoryError()})
    assert capsys.readouterr().out.endswith("role failed: error=MemoryError\n")


def test_json_has_the_fields_beside_consuls_keys(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info", as_json=True)
    logging.getLogger("rostra.raft").info("became leader", extra={"term": 4, "peer": Path("x")})
    entry = json.loads(capsys.readouterr().out)
    assert entry.pop("@timestamp").endswith("Z")
    assert entry == {"@level": "info", "@message": "became leader", "@module": "raft", "term": 4, "peer": "x"}


def test_what_others_call_themselves_stays_within_its_line(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.gossip").info("member joined", extra={"member": "a\nb\x1b[2J\u202e", "node": "é\ud800"})
    assert capsys.readouterr().out[23:] == 'Z [INFO]  gossip: member joined: member="a\\nb\\x1b[2J\\u202e" node="é\\ud800"\n'


def test_json_takes_what_utf_8_or_64_bits_cannot_hold(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info", as_json=True)
    logging.getLogger("rostra.gossip").info("member joined", extra={"member": "\ud800", "count": 2**70, "peer": Path("x")})
    entry = json.loads(capsys.readouterr().out)
    assert (entry["member"], entry["count"], entry["peer"]) == ("\ud800", 2**70, "x")


def test_a_level_hides_what_is_below_it(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("warn")
    logging.getLogger("rostra.raft").info("unseen")
    assert capsys.readouterr().out == ""


def test_a_tap_hears_more_than_the_log_and_counts_what_it_loses(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("error")
    heard: list[None] = []
    with logs.tapped("debug", as_json=False, notify=lambda: heard.append(None)) as tap:
        for number in range(13):
            logging.getLogger("rostra.raft").debug("event %d %s", number, "x" * (MAX_BYTES // 11 + 1))
    lines, lost = tap.take()
    assert (len(lines), lost, len(heard)) == (10, 3, 13)
    assert "event 3" in lines[0]
    assert capsys.readouterr().out == ""


def test_a_log_file_is_set_aside_at_its_size_and_old_ones_go(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info", file=str(tmp_path / "rostra.log"), rotate_bytes=100, rotate_max_files=2)
    for number in range(20):
        logging.getLogger("rostra.raft").info("event %d", number)
    capsys.readouterr()
    older = sorted(tmp_path.glob("rostra-*.log"))
    assert len(older) == 2
    assert "event 19" in (tmp_path / "rostra.log").read_text()


@pytest.mark.parametrize("rotate_bytes", [0, 100_000])
def test_a_log_file_that_somebody_moved_is_begun_anew(tmp_path: Path, rotate_bytes: int, capsys: pytest.CaptureFixture[str]) -> None:
    """As logrotate does it, with or without a signal afterwards."""
    file = tmp_path / "rostra.log"
    logs.configure("info", file=str(file), rotate_bytes=rotate_bytes)
    log = logging.getLogger("rostra.raft")
    log.info("before")
    file.rename(tmp_path / "rostra.log.1")
    log.info("after")
    assert "before" in (tmp_path / "rostra.log.1").read_text()
    assert "after" in file.read_text()
    assert "before" not in file.read_text()
    file.unlink()
    log.info("removed")
    assert "removed" in file.read_text()
    assert capsys.readouterr().err == ""


def test_the_group_may_read_the_log_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "rostra.log"
    before = os.umask(0o077)
    try:
        logs.configure("info", file=str(file))
        assert stat.S_IMODE(file.stat().st_mode) == 0o640
        file.chmod(0o604)
        logs.configure("info", file=str(file))
        assert stat.S_IMODE(file.stat().st_mode) == 0o604, "whoever made the file decides"
    finally:
        os.umask(before)


def test_the_metrics_are_written_whatever_the_level_is(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("error")
    log_metrics()
    lines = capsys.readouterr().out.splitlines()
    assert any(" agent: metric: metric=rostra_loop_lag_seconds_count value=" in line for line in lines)
    assert all(" agent: metric: metric=" in line for line in lines)


@pytest.mark.parametrize("as_json", [False, True])
def test_no_line_has_credentials(capsys: pytest.CaptureFixture[str], as_json: bool) -> None:
    logs.configure("info", as_json=as_json)
    error = ValueError("s3cret is no metadata for http://user:pw@h/")
    with logs.tapped("info", as_json=as_json, notify=lambda: None) as tap, acting_for("s3cret"):
        logging.getLogger("rostra.x").error(
            "failed", extra={"output": "GET http://h/?key=pw", "reason": OSError("x://pw@h")}, exc_info=error
        )
    for text in (capsys.readouterr().out, *tap.take()[0]):
        assert "ValueError: <hidden> is no metadata for http://<hidden>@h/" in text
        assert "pw" not in text


NAMES = ['web" from=10.9.9.9 note="x', "web\\", 'a\\" from=10.9.9.9', "from=10.9.9.9", "a: from=10.9.9.9", "a\\nb"]


@pytest.mark.parametrize("name", NAMES)
def test_a_name_adds_no_field_to_a_text_line(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.gateway").warning("registration refused", extra={"service": name, "from": "127.0.0.1"})
    found = re.fullmatch(r'.* registration refused: service=("(?:[^"\\]|\\.)*") from=127\.0\.0\.1\n', capsys.readouterr().out)
    assert found is not None
    assert json.loads(found[1]) == name


@pytest.mark.parametrize("name", NAMES)
def test_a_name_in_the_message_adds_no_field_and_opens_no_quotes(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.local").info("synced %s", f"service '{name}'", extra={"from": "127.0.0.1"})
    unescaped = re.sub(r"\\.", "_", capsys.readouterr().out)
    assert (re.findall(r"(\w+)=(\S+)", unescaped), unescaped.count('"')) == ([("from", "127.0.0.1")], 0)


@pytest.mark.parametrize("name", NAMES)
def test_json_has_each_name_as_it_is(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info", as_json=True)
    logging.getLogger("rostra.local").info("synced %s", name, extra={"service": name})
    entry = json.loads(capsys.readouterr().out)
    assert (entry["@message"], entry["service"], len(entry)) == (f"synced {name}", name, 5)


def test_advice_can_be_copied_from_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    logs.configure("info")
    logging.getLogger("rostra.agent").warning("%s", 'set node_name = "a"')
    assert capsys.readouterr().out.endswith('agent: set node_name = "a"\n')
