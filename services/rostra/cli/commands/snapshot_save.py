"""``rostra snapshot save``: saves the catalog to a file, and verifies it during the download. "Sealed" means encrypted."""

import os
import sys
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from typing import IO

from rostra.cli.files import atomic_file, links_to_standard_output
from rostra.cli.flags import Namespace, Parser, add_server_flags
from rostra.cli.http_api import Api
from rostra.cli.operations.snapshot_files import add_key_flag
from rostra.cli.output import Progress, print_error, print_line, reason_of
from rostra.common.backup.archive import ArchiveReader, BadSnapshot, Meta
from rostra.common.backup.sources import BackupKeys, peek_seal
from rostra.errors import BadRequest, RostraError, Unavailable
from rostra.version import as_consul

FILENAME_PARTS = ("version", "dc", "node", "status")
"""The parts that -append-filename can add, in the order in which they are added."""


def run(arguments: Sequence[str]) -> None:
    parser = Parser(
        "snapshot save",
        """
        Saves a point-in-time snapshot of the datacenter's catalog to a file that rostra and Consul can restore. The file is verified before
        it is renamed into place, replacing any existing file. With -stale, any server can respond. FILE may be - for standard output, a
        pipe or a device. In those cases, only the exit code shows whether the backup is complete.

        If the cluster encrypts its backups, the server encrypts this one too. The key is then required to verify the file or use it with
        Consul.
        """,
        arguments="FILE",
        arguments_max=1,
    )
    parser.value("append-filename", f"Add these values to the file name, before the extension. A list of: {', '.join(FILENAME_PARTS)}.")
    parser.value("format", "The file format. Consul can restore only the consul format.", default="consul", choices=("consul", "rostra"))
    parser.switch("plain", "Do not encrypt the file. A cluster with backup encryption then omits its CA and gossip keys.")
    add_key_flag(parser)
    add_server_flags(parser)
    options = parser.parse(arguments)
    if not options.arguments:
        raise BadRequest("Missing FILE argument")
    api, reader, keys = Api(options), ArchiveReader(), BackupKeys(options.key_file)
    path = _extended_path(api, options) if options.append_filename and options.arguments[0] != "-" else options.arguments[0]
    query = {"format": options.format, **({} if options.plain else {"seal": ""})}
    is_output = path == "-" or links_to_standard_output(path)
    if is_output and sys.stdout.isatty():
        raise BadRequest("A snapshot is binary and contains secrets: redirect standard output to a file or a pipe")
    report = print_error if is_output else print_line
    with _open_output(path, is_output=is_output) as file, Progress("Saving") as progress:

        def download() -> Iterator[bytes]:
            for chunk in api.stream("/v1/snapshot", "saving snapshot", query):
                file.write(chunk)
                progress.advance(len(chunk))
                yield chunk

        parts, is_sealed = peek_seal(download())
        if is_sealed and not keys.path:
            meta = None
            deque(parts, maxlen=0)  # consumes the response; a truncated one raises an error
        else:
            meta = _verified(keys.decrypt("the snapshot", parts) if is_sealed else parts, reader)
    if meta is None:
        report("Saved sealed (encrypted) snapshot. To verify it, pass its key to rostra snapshot inspect -key-file")
        return
    if options.format == "consul" and not reader.is_consul_format:
        print_error(
            "Warning: Consul cannot restore this file: the agent or the server ignored the requested format, and returned rostra's own"
        )
    report(f"Saved and verified snapshot to index {meta.index}")
    if is_sealed:
        report("It is sealed (encrypted)")
    elif options.plain:
        report(f"It is not sealed (not encrypted), and {'has' if meta.cluster_secrets else 'does not have'} the CA key and the gossip keys")
        report("It contains every token's secret, and the private key of every outbound link")


def _verified(parts: Iterator[bytes], reader: ArchiveReader) -> Meta:
    for part in parts:
        deque(reader.feed(part), maxlen=0)
    return reader.finish()[0]


def _extended_path(api: Api, options: Namespace) -> str:
    """Returns the path with the agent's details that -append-filename selects."""
    words = {word.strip() for word in options.append_filename.split(",")}
    if unknown := words - {*FILENAME_PARTS}:
        raise BadRequest(f'-append-filename has "{min(unknown)}", which is none of {", ".join(FILENAME_PARTS)}', field="append-filename")
    agent = api.get("/v1/agent/self", "querying the agent", dict)
    config, server = agent.get("Config") or {}, (agent.get("Stats") or {}).get("consul") or {}
    facts = {
        "version": as_consul(config.get("RostraVersion", "")) or config.get("Version"),
        "dc": options.datacenter or config.get("Datacenter"),
        "node": config.get("NodeName"),
        "status": "leader" if server.get("leader") == "true" else "follower",
    }
    stem, extension = os.path.splitext(str(options.arguments[0]))
    return "-".join([stem, *(str(facts[word]).replace(os.sep, "_") for word in FILENAME_PARTS if word in words)]) + extension


@contextmanager
def _open_output(path: str, *, is_output: bool) -> Generator[IO[bytes]]:
    """Yields the output file. A regular file is replaced atomically; a pipe or device is written to directly."""
    try:
        if is_output:
            yield sys.stdout.buffer
            sys.stdout.buffer.flush()
        else:
            with open(path, "wb") if os.path.exists(path) and not os.path.isfile(path) else atomic_file(os.path.realpath(path)) as file:
                yield file
    except BadSnapshot as error:
        raise Unavailable(f"Error verifying snapshot: {error}") from None
    except RostraError:
        raise
    except OSError as error:
        raise Unavailable(f"Error saving snapshot: {path}: {reason_of(error)}") from None
