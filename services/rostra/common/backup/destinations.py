"""Lists and reads the files at a backup destination: a directory, or a prefix in an S3 bucket. Every method blocks. A bucket also raises
botocore's errors."""

import logging
import os
import stat
from collections.abc import Generator
from contextlib import closing, suppress
from pathlib import Path
from typing import IO, Any, Final, NamedTuple

lazy from botocore.config import Config
lazy from botocore.exceptions import NoCredentialsError
lazy from botocore.session import Session

from rostra.common.aws import configured_region
from rostra.connecting.keepalive import LastUse

START_BYTES: Final = 72 * 1024
"""The size of the file prefix that contains a backup's metadata, unless the file is ASCII-armored. For an encrypted file, it holds the
first chunk."""
CONNECTIONS: Final = 16
"""The maximum number of concurrent requests to a bucket."""
_CHECKSUM_OPTIONS: Final = ("request_checksum_calculation", "response_checksum_validation")


class StoredFile(NamedTuple):
    """A file at a destination. ``time_s`` is its Unix modification time."""

    name: str
    size: int
    time_s: int


class Directory:
    """A backup destination on the local file system."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def location_of(self, name: str) -> str:
        return str(self._path / name)

    def files(self, prefix: str = "") -> list[StoredFile]:
        """Returns the files whose names start with ``prefix``."""
        found = []
        for path in self._path.iterdir():
            with suppress(FileNotFoundError):  # the server that wrote it has just deleted it
                if path.name.startswith(prefix) and path.is_file():
                    status = path.stat()
                    found.append(StoredFile(path.name, status.st_size, int(status.st_mtime)))
        return found

    def broken_links(self) -> list[StoredFile]:
        """Returns the symbolic links whose target is unreachable, as on a disk that is not mounted. The time is that of the link itself."""
        found = []
        for path in self._path.iterdir():
            with suppress(FileNotFoundError):
                if stat.S_ISLNK((status := path.lstat()).st_mode) and not os.path.exists(path):
                    found.append(StoredFile(path.name, 0, int(status.st_mtime)))
        return found

    def read(self, name: str) -> tuple[IO[bytes], int]:
        """Returns the open file, which the caller closes, and its size."""
        file = (self._path / name).open("rb")
        return file, os.fstat(file.fileno()).st_size

    def read_chunks(self, file: StoredFile) -> Generator[bytes]:
        """Yields the file in chunks, for a caller that needs only its start."""
        with (self._path / file.name).open("rb") as opened:
            while data := opened.read(START_BYTES):
                yield data


class Bucket:
    """A backup destination in S3, with the same methods as ``Directory``. botocore takes credentials and endpoint from the environment, the
    files in ``~/.aws``, the ECS task or the EC2 instance."""

    def __init__(self, bucket: str, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = prefix
        self._session: Any = None
        self._client: Any = None
        self._last_use = LastUse()
        self._settings: list[bytes] = []
        """The content of the files in ``~/.aws`` when the session was created."""

    def location_of(self, name: str) -> str:
        return f"s3://{self._bucket}/{self._prefix}{name}"

    def files(self, prefix: str = "") -> list[StoredFile]:
        pages = self._connect().get_paginator("list_objects_v2").paginate(Bucket=self._bucket, Prefix=self._prefix + prefix, Delimiter="/")
        return [
            StoredFile(each["Key"].removeprefix(self._prefix), each["Size"], int(each["LastModified"].timestamp()))
            for page in pages
            for each in page.get("Contents", ())
        ]

    def read(self, name: str) -> tuple[IO[bytes], int]:
        response = self._connect().get_object(Bucket=self._bucket, Key=self._prefix + name)
        return response["Body"], response["ContentLength"]

    def read_chunks(self, file: StoredFile) -> Generator[bytes]:
        """Yields the file in chunks. Several threads may call this concurrently, after ``files``."""
        for start in range(0, file.size, START_BYTES):
            part = f"bytes={start}-{start + START_BYTES - 1}"
            with closing(self._client.get_object(Bucket=self._bucket, Key=self._prefix + file.name, Range=part)["Body"]) as body:
                yield body.read()

    def _connect(self) -> Any:
        """Returns the S3 client. It is reused until the files in ``~/.aws`` change, because a session holds 15 MB in reference cycles,
        which an agent collects late."""
        # After a long pause, a firewall may have dropped the connections.
        if self._last_use.record_use() and self._client is not None:
            self._client.close()  # closes only its idle connections; the next request opens one
        if self._session is None or self._settings != _read_aws_files(self._session):
            logging.getLogger("botocore").setLevel(logging.WARNING)  # its debug lines have the headers of requests
            session = Session()
            if self._session is not None:
                session.register_component("data_loader", self._session.get_component("data_loader"))  # it has most of the 15 MB
            self._session, self._settings, self._client = session, _read_aws_files(session), None
        if self._client is None:
            if self._session.get_credentials() is None:  # a client that is created without credentials never searches for them again
                raise NoCredentialsError
            # From version 1.36 on, botocore sends checksums in a trailer (aws-chunked), which many stores refuse.
            plain = {name: "when_required" for name in _CHECKSUM_OPTIONS if name in Config.OPTION_DEFAULTS}
            config = Config(
                connect_timeout=5, read_timeout=60, retries={"total_max_attempts": 2}, max_pool_connections=CONNECTIONS, **plain
            )
            self._client = self._session.create_client("s3", configured_region(self._session), config=config)
        return self._client


def _read_aws_files(session: Any) -> list[bytes]:
    found = []
    for name in ("credentials_file", "config_file"):
        with suppress(OSError):
            found.append(Path(os.path.expanduser(session.get_config_variable(name))).read_bytes())
    return found
