"""The encryption keys of a pool (gossip-wire section 4). The primary key encrypts; all keys decrypt."""

import base64
import binascii
from collections.abc import Sequence

from rostra.errors import BadRequest
from rostra.gossip.wire.boxes import KEY_SIZES, cipher_of


class Keyring:
    """An ordered set of keys, primary first. Never empty: a pool without encryption has no keyring.

    With ``is_private``, the keys are distributed outside gossip, so this member ignores Serf's key queries."""

    def __init__(self, keys: Sequence[bytes], *, is_private: bool = False) -> None:
        self.is_private = is_private
        if not keys:
            raise BadRequest("a keyring requires at least one key", field="encrypt")
        self._keys: list[bytes] = []
        for key in keys:
            self.install(key)
        cipher_of(keys[0])  # loads the library during the start, not for the first packet

    @property
    def keys(self) -> tuple[bytes, ...]:
        return tuple(self._keys)

    @property
    def primary(self) -> bytes:
        return self._keys[0]

    def replace(self, keys: Sequence[bytes]) -> None:
        self._keys = list(Keyring(keys).keys)

    def install(self, key: bytes) -> None:
        """Adds ``key`` for decryption. Has no effect if it is already installed."""
        if len(key) not in KEY_SIZES:
            raise BadRequest("a gossip key must be 16, 24 or 32 bytes long", field="key")
        if key not in self._keys:
            self._keys.append(key)

    def use(self, key: bytes) -> None:
        """Makes ``key`` the primary key. It must be installed."""
        if key not in self._keys:
            raise BadRequest("the key is not in the keyring", field="key")
        self._keys.remove(key)
        self._keys.insert(0, key)

    def remove(self, key: bytes) -> None:
        """Removes ``key``. The primary key cannot be removed. Has no effect on a key that is not installed."""
        if key == self.primary:
            raise BadRequest("cannot remove the primary key: make another key the primary first", field="key")
        if key in self._keys:
            self._keys.remove(key)


def decode_key(text: str) -> bytes:
    """Decodes a key from base64, as operators write it."""
    try:
        key = base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        raise BadRequest("a gossip key must be base64-encoded", field="encrypt") from None
    if len(key) not in KEY_SIZES:
        raise BadRequest(f"a gossip key must be 16, 24 or 32 bytes long, got {len(key)}", field="encrypt")
    return key


def encode_key(key: bytes) -> str:
    return base64.b64encode(key).decode()
