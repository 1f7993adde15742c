"""Sealed files go both ways between rostra and the real age."""

import random
import subprocess

import pytest

from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.seal import new_key, private_keys, recipient_of, seal, unseal

pytestmark = pytest.mark.interop("age", "age-keygen")

CHUNK_BYTES, TAG_BYTES = 64 * 1024, 16


def run(*command, data=b""):
    return subprocess.run(command, input=data, capture_output=True, timeout=60, check=True).stdout


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, 2 * CHUNK_BYTES, 257 * CHUNK_BYTES + 5])
def test_each_opens_the_file_of_the_other(size, tmp_path):
    data, (text, recipient) = random.Random(size).randbytes(size), new_key()
    (tmp_path / "key").write_text(text)
    assert run("age", "-d", "-i", tmp_path / "key", data=b"".join(seal([data], recipient))) == data
    theirs = run("age", "-r", new_key()[1], "-r", recipient, data=data)
    assert b"".join(unseal([theirs], private_keys(text))) == data
    armored = run("age", "-a", "-r", recipient, data=data)
    pieces = (armored[start : start + 9999] for start in range(0, len(armored), 9999))
    assert b"".join(unseal(pieces, private_keys(text))) == data


def test_each_reads_the_key_of_the_other():
    for text in (new_key()[0], run("age-keygen").decode()):
        assert run("age-keygen", "-y", data=text.encode()).decode().split() == [*map(recipient_of, private_keys(text))]


@pytest.mark.parametrize(
    "damage",
    [
        lambda file: file[:100],
        lambda file: file[:-1],
        lambda file: file[: -CHUNK_BYTES - TAG_BYTES],
        lambda file: file + b"\0",
        lambda file: file[:500] + bytes([file[500] ^ 1]) + file[501:],
        lambda file: file.replace(b"\n---", b"\n-> other\n\n---", 1),
    ],
)
def test_both_refuse_a_corrupt_file(damage, tmp_path):
    text, recipient = new_key()
    (tmp_path / "key").write_text(text)
    file = damage(b"".join(seal([bytes(2 * CHUNK_BYTES)], recipient)))
    with pytest.raises(subprocess.CalledProcessError):
        run("age", "-d", "-i", tmp_path / "key", data=file)
    with pytest.raises(BadSnapshot, match=r"damaged|corrupt"):
        list(unseal([file], private_keys(text)))
