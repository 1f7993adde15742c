"""Finding a backup, and opening its seal. ``tests/interop/backup`` has the real age and a real S3."""

import base64

import pytest

from rostra.common.backup.archive import ArchiveReader, BadSnapshot
from rostra.common.backup.seal import new_key, private_keys, public_key, seal, unseal
from rostra.common.backup.sources import KEY_VARIABLE, open_backup
from rostra.errors import BadRequest

KEY, RECIPIENT = new_key()
SEALED = b"".join(seal([b"plain"], RECIPIENT))
ARMORED = f"-----BEGIN AGE ENCRYPTED FILE-----\n{base64.encodebytes(SEALED).decode()}-----END AGE ENCRYPTED FILE-----\n"


def read(source, key_file=""):
    with open_backup(str(source), str(key_file)) as (name, parts):
        return name, b"".join(parts)


def test_a_sealed_file_needs_one_of_the_keys_in_the_key_file(tmp_path, monkeypatch):
    file, key = tmp_path / "file", tmp_path / "key"
    file.write_bytes(SEALED)
    monkeypatch.delenv(KEY_VARIABLE, raising=False)
    with pytest.raises(BadRequest, match=f"is encrypted: .*{KEY_VARIABLE}"):
        read(file)
    with pytest.raises(BadRequest, match="no such file"):
        read(file, key)
    with pytest.raises(BadRequest, match=r"not the key itself$"):
        read(file, KEY.split()[-1])
    for text, problem in (("", "contains no key"), (RECIPIENT, "line 1"), (KEY[:-2], "line 2"), (new_key()[0], "sealed to another key")):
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
    for offset in range(len(SEALED)):
        for file in (SEALED[:offset], SEALED[:offset] + bytes([SEALED[offset] ^ 1]) + SEALED[offset + 1 :]):
            with pytest.raises(BadRequest):
                list(unseal([file], keys))


@pytest.mark.parametrize(
    "text", ["", "age1", RECIPIENT[:-1], RECIPIENT + "q", RECIPIENT.capitalize(), KEY.split()[-1], "age1" + "é" * 58], ids=range(7)
)
def test_a_mistake_in_a_recipient_is_found(text):
    with pytest.raises(ValueError, match="starts with age1"):
        public_key(text)


def test_a_server_says_that_it_cannot_open_a_sealed_file():
    with pytest.raises(BadSnapshot, match=r"is encrypted.*-key-file"):
        list(ArchiveReader().feed(SEALED))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "latin-1"])
def test_a_key_and_an_armored_file_are_read_as_people_keep_them(tmp_path, encoding):
    file, key = tmp_path / "file", tmp_path / "key"
    key.write_text(f"# für Notfälle\nAGE-SECRET-KEY-PQ-1ABC\nAGE-PLUGIN-YUBIKEY-1ABC\n{KEY}", encoding, newline="\r\n")
    file.write_text(f"\n{ARMORED}", encoding, newline="\r\n")
    assert read(file, key) == (str(file), b"plain")


def test_a_file_with_only_other_keys_says_so():
    with pytest.raises(ValueError, match="post-quantum"):
        private_keys("AGE-SECRET-KEY-PQ-1ABC")


def test_an_armored_file_that_is_cut_or_goes_on_is_refused():
    keys, file = private_keys(KEY), ARMORED.strip().encode()
    assert b"".join(unseal([bytes([each]) for each in file], keys)) == b"plain"
    for corrupt in (*(file[:offset] for offset in range(len(file))), file + b"x", file.replace(b"\n", b"\n!", 2)):
        with pytest.raises(BadSnapshot):
            list(unseal([corrupt], keys))
