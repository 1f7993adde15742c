"""``rostra rotate backup-key``: what happens to the file, and what the wait for a backup says."""

import pytest

from rostra.cli.commands import rotate, rotate_backup_key
from rostra.common.backup.seal import new_key, recipient_of
from rostra.common.backup.sources import read_keys
from rostra.errors import BadRequest, Conflict

from ..scripted_agent import Agent

OLD_KEY, OLD = new_key()


def status(**server):
    usual = {"Node": "s1", "Saves": True, "Current": False, "Failing": False, "OwnKey": ""}
    return {"Nodes": 1, "Backups": {"Key": OLD, "Servers": [usual | server]}}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_keeps_its_keys(tmp_path, capsys, encoding):
    file = tmp_path / "backup.key"
    file.write_bytes(OLD_KEY.strip().replace("\n", "\r\n").encode(encoding))
    rotate_backup_key.change_backup_key(Agent(status(), status()), file)
    old, new = map(recipient_of, read_keys(str(file)))
    assert (old, file.stat().st_mode & 0o777) == (OLD, 0o600)
    assert f"sealed to {new}." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("text", "response", "error"),
    [("{}", status(), BadRequest), (OLD_KEY, status(OwnKey="off"), Conflict)],
    ids=["no keys", "a setting"],
)
def test_a_refusal_leaves_the_file_alone(tmp_path, text, response, error):
    file = tmp_path / "backup.key"
    file.write_text(text)
    with pytest.raises(error):
        rotate_backup_key.change_backup_key(Agent(response), file)
    assert file.read_text() == text


def test_a_private_key_is_not_sent():
    with pytest.raises(BadRequest, match="public half"):
        rotate_backup_key.change_backup_key(Agent(), None, OLD_KEY.split()[-1])


@pytest.mark.parametrize(
    ("last", "said"),
    [
        (status(Current=True), "contains the current members"),
        (status(Saves=False), "No server has -backup-to"),
        (status(Failing=True), "Backups are failing on s1"),
    ],
)
def test_the_advice_to_save_by_hand_comes_only_if_the_servers_do_not(monkeypatch, capsys, last, said):
    monkeypatch.setattr(rotate, "POLL_INTERVAL_S", 0.0)
    is_saved = rotate.wait_for_backup(Agent(status(), last))
    printed = capsys.readouterr().out
    assert said in printed
    assert is_saved == ("current" in said) == ("Save a backup now" not in printed)
