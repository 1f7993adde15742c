"""A backup's file is read back as it was written, standard tools read it, and whatever is wrong with it is named."""

import gzip
import io
import json
import random
import tarfile
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rostra.common.backup.archive import MEMBER_BYTES, ArchiveReader, ArchiveWriter, BadSnapshot, Meta, RecordStats, Summary
from tests.support.tiers import examples

META = Meta(id="2-12-1", cluster="c", datacenter="dc1", index=12, term=2, time="2026-01-01T00:00:00Z", software="rostra")


def write(state: bytes, step: int = 10_000) -> bytes:
    parts = [state[start : start + step] for start in range(0, len(state), step)]
    return b"".join(ArchiveWriter(META).rostra_file(parts, lambda size: Summary(size=size, records={"nodes": RecordStats(1, size)})))


def read(data: bytes, step: int = 1000) -> bytes:
    reader = ArchiveReader()
    state = b"".join(piece for start in range(0, len(data), step) for piece in reader.feed(data[start : start + step]))
    reader.finish()
    assert reader.meta == META
    return state


@given(st.binary(max_size=3000), st.integers(1, 5000), st.integers(1, 5000))
@settings(max_examples=examples(60), deadline=None)
def test_what_was_written_is_read_whatever_the_pieces(state: bytes, written: int, taken: int) -> None:
    assert read(write(state, written), taken) == state


@pytest.mark.ci
def test_a_large_state_takes_several_members() -> None:
    state = random.Random(1).randbytes(2 * MEMBER_BYTES + 17)
    assert read(write(state), 100_000) == state


def test_tar_shows_what_is_in_it() -> None:
    state = b"x" * (MEMBER_BYTES + 1)
    with tarfile.open(fileobj=io.BytesIO(write(state)), mode="r:gz") as archive:
        assert archive.getnames() == ["meta.json", "state/000000", "state/000001", "summary.json", "SHA256SUMS"]
        meta = archive.extractfile("meta.json")
        assert meta is not None
        assert json.load(meta) == {
            "Format": "rostra-snapshot", "Version": 1, "ID": "2-12-1", "Cluster": "c", "Datacenter": "dc1", "Index": 12, "Term": 2,
            "Time": "2026-01-01T00:00:00Z", "Software": "rostra",
        }  # fmt: skip


def tar(**members: bytes) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz") as archive:
        for name, data in members.items():
            head = tarfile.TarInfo(name.replace("__", "."))
            head.size = len(data)
            archive.addfile(head, io.BytesIO(data))
    return out.getvalue()


def changed(name: str, data: bytes) -> bytes:
    """A whole archive, one of whose members is another, with the digests as they were."""
    with tarfile.open(fileobj=io.BytesIO(write(b"state")), mode="r:gz") as archive:
        members = {each.name: archive.extractfile(each) for each in archive}
        held = {each: file.read() for each, file in members.items() if file is not None}
    return tar(**{**held, name: data})


CONSULS = b'{"Version":1,"ID":"2-12-1795831098451","Index":12,"Term":2,"Peers":"a","Size":4932}\n'


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"", "is empty"),
        (b"hello", "not compressed by gzip"),
        (gzip.compress(b"hello" * 200), "not a tar archive"),
        (gzip.compress(b"hello"), "truncated"),
        (tar(other=b"x"), "its first entry is other, expected meta.json"),
        (tar(meta__json=CONSULS, state__bin=b"x"), "truncated: missing SHA256SUMS"),
        (tar(meta__json=CONSULS, other=b"x"), "found other instead of state.bin or SHA256SUMS"),
        (tar(meta__json=CONSULS.replace(b":1,", b":2,")), "format version 2"),
        (tar(meta__json=b'{"Format": "else"}'), "a snapshot from another application: its Format is else"),
        (tar(meta__json=b'{"Format": "rostra-snapshot", "Version": 9}'), "format version 9; this version of rostra supports version 1"),
        (tar(meta__json=b'{"Format": "rostra-snapshot", "Version": 1}'), "corrupt: meta.json: Object missing required field"),
        (tar(meta__json=b"\xff"), "corrupt: meta.json"),
        (changed("state/000000", b"STATE"), "checksum mismatch for state/000000"),
        (changed("summary.json", b"{}"), "corrupt: summary.json"),
        (changed("state/000002", b""), "unexpected trailing entry state/000002"),
        (changed("SHA256SUMS", b"x"), "checksum mismatch for meta.json"),
        (write(b"state") + b"x", "unexpected trailing data"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",  # not the bytes: gzip writes the time into them
)
def test_what_is_wrong_with_a_file_is_named(data: bytes, says: str) -> None:
    with pytest.raises(BadSnapshot) as refused:
        read(data)
    assert says in str(refused.value)


@given(st.data())
@settings(max_examples=examples(150), deadline=None)
def test_no_damage_goes_unseen(data: st.DataObject) -> None:
    whole = write(random.Random(2).randbytes(2000))
    at = data.draw(st.integers(0, len(whole) - 1))
    cut: Callable[[], bytes] = lambda: whole[:at]  # noqa: E731
    flipped: Callable[[], bytes] = lambda: whole[:at] + bytes([whole[at] ^ (1 << data.draw(st.integers(0, 7)))]) + whole[at + 1 :]  # noqa: E731
    broken = data.draw(st.sampled_from([cut, flipped]))()
    try:
        state = read(broken)
    except BadSnapshot:
        return
    assert 4 <= at < 10  # gzip's header has a time, flags and a system that mean nothing here
    assert state == random.Random(2).randbytes(2000)


@pytest.mark.ci
def test_a_file_that_expands_without_end_costs_no_memory() -> None:
    reader = ArchiveReader()
    bomb = gzip.compress(bytes(64 << 20))
    with pytest.raises(BadSnapshot, match="truncated"):
        list(reader.feed(bomb))
    assert len(reader._buffer) < 1 << 20
