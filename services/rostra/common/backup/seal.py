"""Encrypts ("seals") and decrypts backups as streams, in the age format, version 1, with X25519 recipients (https://age-encryption.org/v1).

A *recipient* is the public half of a key, ``age1…``. The private half, ``AGE-SECRET-KEY-1…``, is a line in a key file.
"""

import base64
import hmac
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import chain
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from rostra.common.backup import bech32
from rostra.common.backup.archive import ARMOR_BEGIN, SEALED_MAGIC, BadSnapshot, without_spacing
from rostra.errors import BadRequest

CHUNK_BYTES: Final = 64 * 1024
TAG_BYTES: Final = 16
NONCE_BYTES: Final = 16
FILE_KEY_BYTES: Final = 16
KEY_BYTES: Final = 32
MAX_HEADER_BYTES: Final = 64 * 1024

_PUBLIC: Final = "age"
_PRIVATE: Final = "age-secret-key-"
_VERSION: Final = SEALED_MAGIC + b"v1"
_STANZA: Final = re.compile(rb"->((?: [!-~]+)+)\n((?:[A-Za-z0-9+/]{64}\n)*[A-Za-z0-9+/]{0,63})\n")
_HEADER_END: Final = re.compile(rb"\n--- ([A-Za-z0-9+/]{43})\n.{%d}" % NONCE_BYTES, re.DOTALL)
_ARMOR_END: Final = b"-----ENDAGEENCRYPTEDFILE-----"
_OTHER_KEY: Final = re.compile(r"AGE-(SECRET-KEY-PQ|PLUGIN-[A-Z0-9._+-]+)-1", re.IGNORECASE)
_CORRUPT_HEADER: Final = "the encrypted snapshot is damaged or truncated: cannot read its header"


class WrongKey(BadRequest):
    """None of the keys can decrypt the file."""


def new_key() -> tuple[str, str]:
    """Generates a key. Returns the text of its key file, and its recipient."""
    key = X25519PrivateKey.generate()
    recipient = recipient_of(key)
    return f"# public key: {recipient}\n{bech32.encode(_PRIVATE, key.private_bytes_raw()).upper()}\n", recipient


def recipient_of(key: X25519PrivateKey) -> str:
    return bech32.encode(_PUBLIC, key.public_key().public_bytes_raw())


def public_key(recipient: str) -> X25519PublicKey:
    """Parses a recipient. Raises ``ValueError``, whose message does not quote the text, because it may be a private key."""
    if (data := bech32.decode(_PUBLIC, recipient, KEY_BYTES)) is not None:
        key = X25519PublicKey.from_public_bytes(data)
        with suppress(ValueError):  # a point of low order
            X25519PrivateKey.generate().exchange(key)
            return key
    raise ValueError("expected the public half of a backup key, which starts with age1")


def private_keys(text: str) -> list[X25519PrivateKey]:
    """Parses the text of a key file, skipping keys of age's other types. Raises ``ValueError`` if it has no usable key, or a line that is
    neither a key nor a comment."""
    keys = []
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if line and not line.startswith("#") and not _OTHER_KEY.match(line):
            if (data := bech32.decode(_PRIVATE, line, KEY_BYTES)) is None:
                raise ValueError(f"line {number} is corrupt, or is not a key that starts with AGE-SECRET-KEY-1")
            keys.append(X25519PrivateKey.from_private_bytes(data))
    if not keys:
        hint = " that rostra supports, only post-quantum or plugin keys: decrypt the backup with age -d" if _OTHER_KEY.search(text) else ""
        raise ValueError(f"the file contains no key{hint}")
    return keys


class Encryptor:
    """Encrypts one file. It knows that file's symmetric key, so it can also read the file back without a private key."""

    def __init__(self, recipient: str) -> None:
        recipient_key, ephemeral_key = public_key(recipient), X25519PrivateKey.generate()
        share, file_key, nonce = ephemeral_key.public_key().public_bytes_raw(), os.urandom(FILE_KEY_BYTES), os.urandom(NONCE_BYTES)
        wrapped = _wrapping_cipher(ephemeral_key.exchange(recipient_key), share, recipient_key).encrypt(bytes(12), file_key, None)
        header = b"%s\n-> X25519 %s\n%s\n---" % (_VERSION, _base64(share), _base64(wrapped))
        self._head = b"%s %s\n%s" % (header, _mac(file_key, header), nonce)
        self._cipher = ChaCha20Poly1305(_derived(file_key, nonce, b"payload"))
        self._is_used = False

    def seal(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        """Yields the encrypted file, in one step for each input piece. A step may yield no bytes."""
        assert not self._is_used, "a key encrypts only one file"
        self._is_used = True
        yield self._head
        chunks = _Chunks(CHUNK_BYTES)
        for piece in pieces:
            yield b"".join(self._cipher.encrypt(*chunk, None) for chunk in chunks.feed(piece))
        yield self._cipher.encrypt(*chunks.last(), None)

    def reader(self) -> Decryptor:
        """Returns a decryptor for the file that ``seal`` has produced."""
        return Decryptor(self._cipher, self._head)


class Decryptor:
    """Decrypts a file whose header is already known. Its methods raise ``BadSnapshot``. The file is complete only when ``finish`` has
    returned."""

    def __init__(self, cipher: ChaCha20Poly1305, head: bytes = b"") -> None:
        self._cipher = cipher
        self._head = head
        """The header bytes that are still expected before the first chunk."""
        self._chunks = _Chunks(CHUNK_BYTES + TAG_BYTES)

    def feed(self, data: bytes) -> Iterator[bytes]:
        if self._head:
            if not self._head.startswith(data[: len(self._head)]):
                raise BadSnapshot(_CORRUPT_HEADER)
            self._head, data = self._head[len(data) :], data[len(self._head) :]
        for chunk in self._chunks.feed(data):
            yield self._decrypt(*chunk)

    def finish(self) -> bytes:
        """Decrypts and returns the last chunk."""
        data = self._decrypt(*self._chunks.last())
        if not data and self._chunks.count:
            raise BadSnapshot("the encrypted snapshot is corrupt: its last chunk is empty")
        return data

    def _decrypt(self, nonce: bytes, chunk: bytes) -> bytes:
        try:
            return self._cipher.decrypt(nonce, chunk, None)
        except InvalidTag:
            raise BadSnapshot("the encrypted snapshot is damaged or truncated") from None


def seal(pieces: Iterable[bytes], recipient: str) -> Iterator[bytes]:
    """Encrypts a stream to the recipient. See ``Encryptor.seal``."""
    return Encryptor(recipient).seal(pieces)


def unseal(pieces: Iterable[bytes], keys: Sequence[X25519PrivateKey]) -> Iterator[bytes]:
    """Returns an iterator over the decrypted file. The call itself reads the header, and raises ``WrongKey`` or ``BadSnapshot``. The
    iterator raises ``BadSnapshot``."""
    rest, buffer = _without_armor(iter(pieces)), b""
    while (end := _HEADER_END.search(buffer, 0, MAX_HEADER_BYTES)) is None:
        if len(buffer) >= MAX_HEADER_BYTES or (piece := next(rest, None)) is None:
            raise BadSnapshot(_CORRUPT_HEADER)
        buffer += piece
    header = buffer[: end.start() + len(b"\n---")]
    file_key = _file_key(header.removesuffix(b"---"), keys)
    if not hmac.compare_digest(_mac(file_key, header), end[1]):
        raise BadSnapshot(_CORRUPT_HEADER)
    decryptor = Decryptor(ChaCha20Poly1305(_derived(file_key, end[0][-NONCE_BYTES:], b"payload")))

    def plain() -> Iterator[bytes]:
        for piece in chain([buffer[end.end() :]], rest):
            yield from decryptor.feed(piece)
        if last := decryptor.finish():
            yield last

    return plain()


def _without_armor(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the binary form of a file that is binary or ASCII-armored. The armor is base64 between two marker lines. Decryption detects
    any change of the content."""
    first = next(filter(None, pieces), b"")
    if SEALED_MAGIC.startswith(first[:1]):
        yield from chain([first], pieces)
        return
    buffer, is_in_armor = b"", False
    for piece in chain([first], pieces):
        buffer += without_spacing(piece)
        if not is_in_armor and buffer.startswith(ARMOR_BEGIN):
            buffer, is_in_armor = buffer.removeprefix(ARMOR_BEGIN), True
        if is_in_armor:
            size = len(buffer.partition(b"-")[0]) // 4 * 4
            try:
                data, buffer = base64.b64decode(buffer[:size], validate=True), buffer[size:]
            except ValueError:
                break
            yield data
        if len(buffer) > len(ARMOR_BEGIN):
            break
    if not is_in_armor or buffer != _ARMOR_END:
        raise BadSnapshot("the encrypted snapshot is corrupt or truncated: invalid ASCII armor")


class _Chunks:
    """Splits a stream into chunks, each with its nonce. A full chunk is held back until more data follows, because the nonce of the last
    chunk is marked."""

    def __init__(self, size: int) -> None:
        self.count = 0
        self._size = size
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[tuple[bytes, bytes]]:
        self._buffer += data
        while len(self._buffer) > self._size:
            chunk = self.count.to_bytes(11) + b"\x00", bytes(self._buffer[: self._size])
            del self._buffer[: self._size]
            self.count += 1
            yield chunk

    def last(self) -> tuple[bytes, bytes]:
        return self.count.to_bytes(11) + b"\x01", bytes(self._buffer)


def _file_key(header: bytes, keys: Sequence[X25519PrivateKey]) -> bytes:
    for share, wrapped in _x25519_stanzas(header):
        for key in keys:
            try:
                shared = key.exchange(X25519PublicKey.from_public_bytes(share))
            except ValueError:  # a wrong length, or a point of low order
                raise BadSnapshot(_CORRUPT_HEADER) from None
            with suppress(InvalidTag):
                return _wrapping_cipher(shared, share, key.public_key()).decrypt(bytes(12), wrapped, None)
    raise WrongKey("it was sealed to another key")


def _x25519_stanzas(header: bytes) -> list[tuple[bytes, bytes]]:
    """Returns the ephemeral share and the wrapped file key of each X25519 stanza. Stanzas of other types are only checked for syntax."""
    if not header.startswith(_VERSION + b"\n"):
        raise BadSnapshot("the encrypted snapshot is corrupt, or its format is not age v1")
    found, offset = [], len(_VERSION) + 1
    while offset < len(header):
        if (stanza := _STANZA.match(header, offset)) is None:
            raise BadSnapshot(_CORRUPT_HEADER)
        offset, (kind, *arguments) = stanza.end(), stanza[1].split()
        if kind == b"X25519":
            found.append((_from_base64(b" ".join(arguments), KEY_BYTES), _from_base64(stanza[2], FILE_KEY_BYTES + TAG_BYTES)))
        else:
            body = stanza[2].replace(b"\n", b"")
            _from_base64(body, len(body) * 3 // 4)
        if kind == b"scrypt" and stanza.span() != (len(_VERSION) + 1, len(header)):  # a passphrase excludes other recipients
            raise BadSnapshot(_CORRUPT_HEADER)
    return found


def _wrapping_cipher(shared: bytes, share: bytes, recipient: X25519PublicKey) -> ChaCha20Poly1305:
    return ChaCha20Poly1305(_derived(shared, share + recipient.public_bytes_raw(), _VERSION + b"/X25519"))


def _mac(file_key: bytes, header: bytes) -> bytes:
    return _base64(hmac.digest(_derived(file_key, b"", b"header"), header, "sha256"))


def _derived(secret: bytes, salt: bytes, purpose: bytes) -> bytes:
    return HKDF(SHA256(), KEY_BYTES, salt, purpose).derive(secret)


def _base64(data: bytes) -> bytes:
    return base64.b64encode(data).rstrip(b"=")


def _from_base64(text: bytes, size: int) -> bytes:
    """Decodes exactly ``size`` bytes. Only the canonical encoding is valid."""
    with suppress(ValueError):
        if len(data := base64.b64decode(text + b"==")) == size and _base64(data) == text:
            return data
    raise BadSnapshot(_CORRUPT_HEADER)
