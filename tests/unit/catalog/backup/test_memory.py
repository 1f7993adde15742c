"""A backup that does not fit into the memory is refused with the figures, whichever limit is the lowest."""

import resource
from pathlib import Path

import pytest

from rostra.catalog.backup.memory import MIB, require_memory
from rostra.common.backup.archive import RecordStats, Summary
from rostra.errors import BadRequest

from ...common.backup.consul_files import consuls_file, key
from ..helpers import Book
from .uploading import upload

ROOMY = {"proc/meminfo": "MemTotal: 9000000 kB\nMemAvailable: 8000000 kB\n", "proc/self/status": "Name: rostra\nVmData: 51200 kB\n"}
LIMITS = {
    "the machine leaves": {"proc/meminfo": "MemAvailable: 307200 kB\nSwapFree: 102400 kB\n"},
    r"500 MiB \(cgroup\) leaves": {
        "proc/self/cgroup": "0::/outer/inner\n",
        "sys/fs/cgroup/outer/inner/memory.max": "max\n",
        "sys/fs/cgroup/outer/memory.max": f"{500 * MIB}\n",
        "sys/fs/cgroup/outer/memory.current": f"{300 * MIB}\n",
        "sys/fs/cgroup/outer/memory.stat": f"anon 1\ninactive_file {200 * MIB}\n",
    },
    r"420 MiB \(cgroup\) leaves": {
        "proc/self/cgroup": "5:cpu:/\n4:memory:/docker/unseen\n",
        "sys/fs/cgroup/memory/memory.limit_in_bytes": f"{420 * MIB}\n",
        "sys/fs/cgroup/memory/memory.usage_in_bytes": f"{20 * MIB}\n",
    },
    r"450 MiB \(ulimit -d\) leaves": {},
}


def limit_data(monkeypatch: pytest.MonkeyPatch, size: int) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda kind: (size if kind == resource.RLIMIT_DATA else resource.RLIM_INFINITY, 0))


def keys(count: int, size: int) -> Summary:
    return Summary(size=size, records={"keys": RecordStats(count, size)})


@pytest.mark.parametrize("limit", LIMITS)
def test_the_lowest_limit_decides(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str) -> None:
    for name, text in (ROOMY | LIMITS[limit]).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    limit_data(monkeypatch, (450 if "ulimit" in limit else 5000) * MIB)
    require_memory(keys(1000, 335 * MIB), tmp_path)
    with pytest.raises(BadRequest, match=f"needs about 401 MiB .*{limit} this server 400 MiB"):
        require_memory(keys(1000, 337 * MIB), tmp_path)
    with pytest.raises(BadRequest, match="needs about"):
        require_memory(keys(3_000_000, 30 * MIB), tmp_path)


def test_a_system_that_reports_no_limit_refuses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    limit_data(monkeypatch, resource.RLIM_INFINITY)
    require_memory(keys(1000, 1 << 40), tmp_path)


async def test_a_restore_is_refused_before_its_first_part(monkeypatch: pytest.MonkeyPatch) -> None:
    book = Book()
    limit_data(monkeypatch, MIB)
    with pytest.raises(BadRequest, match="nothing was restored: the snapshot needs about 3 MiB"):
        await upload(book, consuls_file(*(key(f"k{number}", Value=bytes(400_000)) for number in range(4))))
    assert book.state.applied_index == 0
