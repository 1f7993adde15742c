"""The archive of a release. It has a directory for each kind of cluster."""

import tarfile
from pathlib import Path
from typing import Final

from .clusters import Fixture

DIRECTORY: Final = Path(__file__).with_name("fixtures")
RESPONSES: Final = "responses.json"
"""The release's own responses for the records of the catalog, by their names."""
ETCD_DUMP: Final = "etcd.json"
BACKUPS: Final = "backups"
"""A directory with the backups that were saved manually."""


def archive_of(release: str) -> Path:
    return DIRECTORY / f"{release}.tar.xz"


def unpack(fixture: Fixture, parent: Path) -> Path:
    """Unpacks one fixture, and returns its directory."""
    with tarfile.open(archive_of(fixture.release)) as archive:
        archive.extractall(parent, (each for each in archive if each.name.startswith(f"{fixture.kind}/")), filter="tar")
    return parent / fixture.kind


def pack(release: str, parent: Path, paths: list[Path]) -> None:
    """Writes the archive, without the owners of the files. ``paths`` are the files and directories in ``parent`` that belong into it."""
    with tarfile.open(archive_of(release), "w:xz") as archive:
        for path in paths:
            archive.add(path, path.relative_to(parent), recursive=False, filter=_anonymous)


def _anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
    return member.replace(uid=0, gid=0, uname="", gname="", mtime=int(member.mtime), deep=False)
