"""AES-GCM encryption of datagrams and stream frames (gossip-wire section 4).

A box, the encrypted form of a message, is ``version u8 | nonce 12 | ciphertext | tag 16``. Version 0 adds PKCS#7 padding to the plaintext.
We send version 1 and accept both.
"""

import functools
from collections.abc import Sequence
from typing import Final

lazy from cryptography.exceptions import InvalidTag
lazy from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rostra.gossip.wire.errors import Reason, WireError

KEY_SIZES: Final = (16, 24, 32)
NONCE_BYTES: Final = 12
OVERHEAD_BYTES: Final = 1 + NONCE_BYTES + 16
_BLOCK_BYTES: Final = 16


def encrypt_box(key: bytes, plaintext: bytes, associated: bytes, nonce: bytes) -> bytes:
    """Encrypts to a box of version 1. A nonce must never be used twice with the same key: pass fresh random bytes of the system."""
    return b"\x01" + nonce + cipher_of(key).encrypt(nonce, plaintext, associated)


def decrypt_box(keys: Sequence[bytes], box: bytes, associated: bytes) -> bytes:
    """Decrypts a box of either version with the first of ``keys`` that fits."""
    if len(box) < OVERHEAD_BYTES:
        raise WireError(Reason.TRUNCATED, "box")
    version, nonce, ciphertext = box[0], box[1 : 1 + NONCE_BYTES], box[1 + NONCE_BYTES :]
    if version > 1:
        raise WireError(Reason.NOT_ENCRYPTED, "unknown encryption version")
    for key in keys:
        try:
            plaintext = cipher_of(key).decrypt(nonce, ciphertext, associated)
        except InvalidTag:
            continue
        return plaintext if version else _without_padding(plaintext)
    raise WireError(Reason.WRONG_KEY, "it is not encrypted with any of this pool's keys")


@functools.lru_cache(maxsize=64)
def cipher_of(key: bytes) -> AESGCM:
    """Returns the cipher for a key. The first call loads the library, which a pool without encryption does not need."""
    return AESGCM(key)


def _without_padding(plaintext: bytes) -> bytes:
    padding = plaintext[-1] if plaintext else 0
    if not 1 <= padding <= min(_BLOCK_BYTES, len(plaintext)):
        raise WireError(Reason.MALFORMED, "padding")
    return plaintext[:-padding]
