"""Finding a backup, and opening its seal. ``tests/interop/backup`` has the real age and a real S3."""

from __future__ import annotations

import pytest

from rostra.common.backup.archive import ArchiveReader, BadSnapshot
from rostra.common.backup.seal import new_key, private_keys, public_key, seal, unseal
from rostra.common.backup.sources import KEY_VARIABLE, list_backups, open_backup
from rostra.errors import BadRequest

KEY, RECIPIENT = new_key()
SEALED = b"".join(seal([b"plain"], RECIPIENT))


def read(source, key_file=""):
    with open_backup(str(source), str(key_file)) as (name, parts):
        return name, b"".join(parts)


def test_a_sealed_file_needs_one_of_the_keys_in_the_key_file(tmp_path, monkeypatch):
    file, key = tmp_path / "file", tmp_path / "key"
    file.write_bytes(SEALED)
    monkeypatch.delenv(KEY_VARIABLE, raising=False)
    with pytest.raises(BadRequest, match=f"is sealed: .*{KEY_VARIABLE}"):
        read(file)
    with pytest.raises(BadRequest, match="no such file"):
        read(file, key)
    with pytest.raises(BadRequest, match=r"not the key itself$"):
        read(file, KEY.split()[-1])
    for text, problem in (("", "has no key"), (RECIPIENT, "line 1"), (KEY[:-2], "line 2"), (new_key()[0], "sealed to another key")):
        key.write_text(text)
        with pytest.raises(BadRequest, match=problem):
            read(file, key)
    key.write_text(new_key()[0] + KEY)
    assert read(file, key) == (str(file), b"plain")
    monkeypatch.setenv(KEY_VARIABLE, str(key))
    assert read(file) == (str(file), b"plain")


def test_every_cut_and_every_changed_byte_is_refused():
    keys = private_keys(KEY)
    assert b"".join(unseal([bytes([each]) for each in SEALED], keys)) == b"plain"
    for place in range(len(SEALED)):
        for file in (SEALED[:place], SEALED[:place] + bytes([SEALED[place] ^ 1]) + SEALED[place + 1 :]):
            with pytest.raises(BadRequest):
                list(unseal([file], keys))


@pytest.mark.parametrize(
    "text", ["", "age1", RECIPIENT[:-1], RECIPIENT + "q", RECIPIENT.capitalize(), KEY.split()[-1], "age1" + "é" * 58], ids=range(7)
)
def test_a_mistake_in_a_recipient_is_found(text):
    with pytest.raises(ValueError, match="begins with age1"):
        public_key(text)


def test_a_server_says_that_it_cannot_open_a_sealed_file():
    with pytest.raises(BadSnapshot, match=r"is sealed.*-key-file"):
        list(ArchiveReader().feed(SEALED))


def test_a_folder_stands_for_its_newest_backup(tmp_path):
    with pytest.raises(BadRequest, match="has no file"):
        read(tmp_path)
    (tmp_path / "copied.snap").write_bytes(SEALED)
    names = ["dc1-ffffffff-z-20200101T000000Z.snap.age", "dc1-00000000-a-20200102T000000Z.snap", "dc1-00000000-a-29990101T000000Z.snap"]
    for name in (*names, ".dc1-00000000-a-draft", "notes"):
        (tmp_path / name).write_text(name)
    assert read(tmp_path) == (str(tmp_path / names[1]), names[1].encode())
    listed = [(each.source.rpartition("/")[2], each.is_sealed) for each in list_backups(str(tmp_path))]
    assert listed == [(names[0], True), (names[1], False), ("copied.snap", True), (names[2], False)]
    (tmp_path / "dc-2-00000000-a-20200101T000000Z.snap").touch()
    with pytest.raises(BadRequest, match="backups of dc-2 and dc1"):
        read(tmp_path)
