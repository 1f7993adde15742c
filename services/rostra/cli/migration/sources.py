"""Reads a snapshot file or a running cluster as a stream of records, for ``rostra move``.

A cluster is read with ``GET /v1/snapshot``, which returns a consistent state and is either complete or refused. The list endpoints are not
used: they omit what the token may not see, and Consul before 1.11 does not report that.
"""

import os
import re
from collections.abc import Iterator
from typing import Final

from rostra.cli.flags import Namespace, Parser
from rostra.cli.http_api import Api, Refused
from rostra.cli.operations.snapshot_files import snapshot_file
from rostra.cli.output import Progress
from rostra.common.backup.archive import BadSnapshot
from rostra.common.backup.reader import SnapshotReader
from rostra.common.backup.records import Record
from rostra.errors import BadRequest

FORBIDDEN: Final = 403
_ADDRESS: Final = re.compile(r"(https?|unix)://.*|[^/]+:\d+")
_FLAGS: Final = {
    "token": ("value", "The token", "CONSUL_HTTP_TOKEN"),
    "token-file": ("path", "A file with the token", "CONSUL_HTTP_TOKEN_FILE"),
    "ca-file": ("path", "A file of CA certificates", "CONSUL_CACERT"),
    "ca-path": ("path", "A directory of CA certificates", "CONSUL_CAPATH"),
    "client-cert": ("path", "The client certificate", "CONSUL_CLIENT_CERT"),
    "client-key": ("path", "The private key of the client certificate", "CONSUL_CLIENT_KEY"),
    "tls-server-name": ("name", "The name to expect in the certificate", "CONSUL_TLS_SERVER_NAME"),
}


class Source:
    """The snapshot file ``name``, or with ``flags`` the running cluster that they name.

    After ``records`` is exhausted, ``reader`` has the findings about records that could not be read completely.
    """

    def __init__(self, name: str, flags: Namespace | None = None, *, key_file: str = "") -> None:
        self.name = name
        self.reader = SnapshotReader()
        self._flags = flags
        self._key_file = key_file

    @property
    def is_running(self) -> bool:
        return self._flags is not None

    def api(self, token: str = "") -> Api:
        """Returns a client for the cluster, with ``token`` if given. A token from a flag always takes precedence over the environment."""
        flags = vars(self._flags) | ({"token": token, "token_file": ""} if token else {})
        has_token = flags["token"] or flags["token_file"]
        environ = {name: value for name, value in os.environ.items() if not (has_token and name.startswith("CONSUL_HTTP_TOKEN"))}
        return Api(Namespace(**flags), environ)

    def records(self) -> Iterator[Record]:
        """Yields all records. Raises ``RostraError`` unless the whole state could be read."""
        try:
            yield from self.reader.read(self._downloaded() if self.is_running else self._from_file())
        except BadSnapshot as error:
            raise BadRequest(f"Error reading {self.name}: {error}") from None
        except Refused as refused:
            if refused.code == FORBIDDEN:
                raise BadRequest(f"{refused}; only a management token can read everything") from None
            raise

    def _downloaded(self) -> Iterator[bytes]:
        with Progress(f"Reading {self.name}") as progress:
            for part in self.api().stream("/v1/snapshot", f"reading {self.name}"):
                progress.advance(len(part))
                yield part

    def _from_file(self) -> Iterator[bytes]:
        with snapshot_file(self.name, f"Reading {self.name}", self._key_file) as source:
            yield from source.parts


def add_source_flags(parser: Parser, side: str) -> None:
    parser.section(f"HTTP API options for {side.upper()}")
    for name, (metavar, text, variable) in _FLAGS.items():
        parser.value(f"{side}-{name}", f"{text}. Defaults to {variable}.", metavar=metavar)


def source_of(word: str, side: str, options: Namespace) -> Source:
    """Returns the source that an argument names.

    It counts as an address only if it clearly looks like one, so that no token is sent to a host because of a misspelt file name.
    """
    if os.path.exists(word) or not _ADDRESS.fullmatch(word):
        return Source(word, key_file=options.key_file)
    flags = {name.replace("-", "_"): getattr(options, f"{side}-{name}".replace("-", "_")) for name in _FLAGS}
    return Source(re.sub(r"[^/]*@", "", word), Namespace(http_addr=word, datacenter=options.datacenter, **flags))
