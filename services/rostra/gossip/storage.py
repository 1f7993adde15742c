"""Reads and writes the files of a gossip pool: its keyring, and the known peers through which a restarted member finds the pool again.

Files are replaced as a whole and atomically. An unreadable peers file is treated as missing, with a warning. An unreadable keyring is an
error, because without it this member would send unencrypted packets or could not communicate.

The time of the last query is stored too. Otherwise a replayed query could change the keyring of a restarted member.
"""

import json
import logging
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from rostra.common.files.durable import make_directory, replace_file
from rostra.common.model.known_peers import KnownPeers, PeersFile
from rostra.errors import BadRequest, ConfigError
from rostra.gossip.wire.keyring import decode_key, encode_key

_log = logging.getLogger("rostra.gossip")

_FORMAT: Final = 1
_NEW_KEYRING: Final = (
    "Copy it from another agent. Or delete it, and start with -encrypt set to the key that the cluster uses now: without a key, this "
    "agent would gossip unencrypted"
)


class PoolStorage:
    """The files of one pool in ``directory``, which is created at the first write. Without ``keeps_keys``, the keyring is neither read nor
    written, even if the file exists."""

    def __init__(self, directory: Path, pool: str, *, keeps_keys: bool = True) -> None:
        self._peers_file = directory / f"{pool}.peers"
        self.keyring_file = directory / f"{pool}.keyring"
        self._keeps_keys = keeps_keys
        self._writing = threading.Lock()  # peers are written in a thread, which may outlive the task that started it

    def load_peers(self) -> KnownPeers:
        try:
            content = msgspec.json.decode(self._peers_file.read_bytes(), type=PeersFile)
        except FileNotFoundError, NotADirectoryError:
            return KnownPeers()
        except (OSError, ValueError, msgspec.DecodeError) as error:
            advice = "if this agent does not find its cluster, run rostra join with the address of a member"
            _log.warning("failed to read known peers", extra={"file": self._peers_file, "reason": error, "advice": advice})
            return KnownPeers()
        return content.peers if content.format == _FORMAT else KnownPeers()

    def save_peers(self, peers: KnownPeers) -> None:
        with self._writing:
            _replace(self._peers_file, msgspec.json.encode(PeersFile(_FORMAT, peers)))

    def load_keys(self) -> tuple[bytes, ...]:
        """Returns the keys, primary first, or an empty tuple if there is no file. The file has Serf's format: a JSON array of base64
        texts."""
        if not self._keeps_keys:
            return ()
        try:
            keys = tuple(decode_key(key) for key in json.loads(self.keyring_file.read_bytes()))
            if not keys:
                raise BadRequest("the file contains no keys")
        except FileNotFoundError:
            return ()
        except OSError as error:
            raise ConfigError([f"cannot read the keyring {self.keyring_file}: {error.strerror}"]) from None
        except (ValueError, TypeError, BadRequest) as error:
            raise ConfigError([f"cannot read the keyring {self.keyring_file}: {error}. {_NEW_KEYRING}"]) from None
        return keys

    def save_keys(self, keys: Sequence[bytes]) -> None:
        """Writes the keyring. The file is durable when this returns."""
        if self._keeps_keys:
            _replace(self.keyring_file, json.dumps([encode_key(key) for key in keys]).encode())


def _replace(path: Path, content: bytes) -> None:
    make_directory(path.parent)
    replace_file(path, content)
