"""Writes scheduled backups to their destination: a directory or an S3 bucket. Every method blocks, so call it in a thread.

Both classes have the same methods. A backup is first written to a draft, a temporary local file, and then published, so its name appears
only when it is complete.
"""

import base64
import hashlib
import io
import os
import tempfile
from contextlib import closing, suppress
from pathlib import Path
from typing import IO, Final

from rostra.common.backup.destinations import Bucket, Directory, StoredFile
from rostra.common.backup.schedule import bucket_and_prefix
from rostra.common.files.durable import changing_directory, make_directory
from rostra.common.system import sync_file

MB: Final = 1_000_000
RESERVE_RANGE_BYTES: Final = (300 * MB, 3000 * MB)
"""A backup leaves a tenth of the Raft log's disk free, clamped to this range. With less free space, ``rostra status`` warns."""


class NoRoom(OSError):
    """The disk lacks ``missing_bytes`` for the draft."""

    def __init__(self, message: str, missing_bytes: int) -> None:
        super().__init__(message)
        self.missing_bytes = missing_bytes


class Unmounted(OSError):
    """The file system that had the directory is no longer mounted."""


def is_gone(error: Exception) -> bool:
    """Whether this error from listing a destination proves that its files no longer exist."""
    if isinstance(error, FileNotFoundError | NotADirectoryError | Unmounted):
        return True
    response = getattr(error, "response", None)
    return isinstance(response, dict) and response.get("Error", {}).get("Code") == "NoSuchBucket"


def destination_at(text: str) -> DirectoryDestination | BucketDestination:
    return BucketDestination(*parts) if (parts := bucket_and_prefix(text)) else DirectoryDestination(Path(text))


def check_room(draft: IO[bytes], final_size: int, data_dir: Path | None) -> None:
    """Raises ``NoRoom`` unless the draft can grow to this size. The log's disk also needs room for a snapshot of the same state."""
    disk = os.fstatvfs(draft.fileno())
    least, most = RESERVE_RANGE_BYTES
    free, needed = disk.f_bavail * disk.f_frsize, final_size - draft.tell()
    reserve = 0 if _is_on_other_disk(draft, data_dir) else max(least, min(disk.f_blocks * disk.f_frsize // 10, most)) + final_size
    if disk.f_blocks and free < needed + reserve:
        demand = f"must leave {reserve // MB} MB for the Raft log" if reserve else f"needs at least {-(-final_size // MB)} MB"
        raise NoRoom(f"the disk has {free // MB} MB free, and a backup {demand}", needed + reserve - free)


def append(draft: IO[bytes], data: bytes) -> None:
    draft.write(data)
    draft.flush()


def rewind(draft: IO[bytes]) -> None:
    """Syncs the draft and seeks to its start. Drops the page cache where possible, so that the next reads come from the disk."""
    sync_file(draft.fileno())
    if hasattr(os, "posix_fadvise"):
        os.posix_fadvise(draft.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    draft.seek(0)


class DirectoryDestination(Directory):
    """A directory for backups. It is created if it is missing, unless the file system that held it has been unmounted."""

    kind = "folder"
    poll_interval_s = 5.0
    """How often the schedule checks that its newest backup is still there."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._mount_point = ""
        """The mount point that held the directory at the last listing."""

    def files(self, prefix: str = "") -> list[StoredFile]:
        try:
            found, path = super().files(prefix), self._path.resolve()
        finally:
            self._require_mount()  # afterwards, because the listing wakes an automounter
        self._mount_point = str(next(each for each in (path, *path.parents) if os.path.ismount(each) or each == each.parent))
        return found

    def draft(self, prefix: str) -> IO[bytes]:
        """Creates an empty local file that only this user can read. It replaces any earlier draft."""
        self._require_mount()
        make_directory(self._path)
        path = self._path / f".{prefix}draft"
        path.unlink(missing_ok=True)
        return open(path, "x+b", opener=lambda name, flags: os.open(name, flags, 0o600))

    def publish(self, draft: IO[bytes], name: str) -> None:
        """Stores the synced draft durably under the name."""
        with changing_directory(self._path):
            os.rename(draft.name, self._path / name)

    def discard(self, draft: IO[bytes]) -> None:
        """Closes the draft, and removes what is left of it."""
        with suppress(OSError), draft:  # the next draft removes it at the latest
            Path(draft.name).unlink()

    def delete(self, name: str) -> None:
        (self._path / name).unlink(missing_ok=True)

    def put(self, name: str, data: bytes) -> None:
        """Stores a small file durably. Several servers may do so concurrently."""
        with changing_directory(self._path), suppress(FileExistsError), open(self._path / name, "xb") as file:
            append(file, data)
            sync_file(file.fileno())

    def _require_mount(self) -> None:
        """Raises ``Unmounted`` if the mount is gone. Backups would otherwise go to the disk beneath it, and be lost with this machine."""
        if self._mount_point and not os.path.ismount(self._mount_point):
            raise Unmounted(f"{self._mount_point} is no longer mounted: mount it again, or restart this server to save without it")


class BucketDestination(Bucket):
    """An S3 bucket for backups. The draft is an unnamed file in ``TMPDIR``."""

    kind = "s3"
    poll_interval_s = 30.0
    """Longer than for a directory, because each poll is a request that costs money."""

    def draft(self, prefix: str) -> IO[bytes]:
        return tempfile.TemporaryFile(prefix=prefix)

    def publish(self, draft: IO[bytes], name: str) -> None:
        """Uploads the draft and reads the object back. Deletes the object unless it is confirmed to equal the draft."""
        draft.seek(0)
        digest = _md5(draft)
        draft.seek(0)
        self._connect().put_object(Bucket=self._bucket, Key=self._prefix + name, Body=draft, ContentMD5=digest)
        try:
            with closing(self.read(name)[0]) as stored:
                if _md5(stored) != digest:
                    raise OSError("the stored object differs from the uploaded file")
        except Exception:
            with suppress(Exception):
                self.delete(name)
            raise

    def discard(self, draft: IO[bytes]) -> None:
        with suppress(OSError):
            draft.close()

    def delete(self, name: str) -> None:
        self._connect().delete_object(Bucket=self._bucket, Key=self._prefix + name)

    def put(self, name: str, data: bytes) -> None:
        self._connect().put_object(Bucket=self._bucket, Key=self._prefix + name, Body=data, ContentMD5=_md5(io.BytesIO(data)))


def _is_on_other_disk(draft: IO[bytes], data_dir: Path | None) -> bool:
    """Whether the draft is known to be on a different disk than the Raft log.

    Subvolumes and overlays of one disk have different device numbers but the same size, so both must differ.
    """
    if data_dir is None:
        return False
    try:
        is_other_device = os.fstat(draft.fileno()).st_dev != data_dir.stat().st_dev
        return is_other_device and os.fstatvfs(draft.fileno()).f_blocks != os.statvfs(data_dir).f_blocks
    except OSError:
        return False


def _md5(file: IO[bytes]) -> str:
    """Returns the file's Content-MD5 header value. All S3 stores support this checksum, and a bucket with object lock requires one."""
    digest = hashlib.md5(usedforsecurity=False)
    while data := file.read(MB):
        digest.update(data)
    return base64.b64encode(digest.digest()).decode()
