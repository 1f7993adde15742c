"""Encrypts ("seals") and decrypts backups as streams, with pyrage: in the age format with X25519 keys (https://age-encryption.org/v1).

A *recipient* is the public half of a key, ``age1…``. The private half, ``AGE-SECRET-KEY-1…``, is a line in a key file.

A scheduled backup has a second recipient: a key that the server generates for this file, uses to verify it, and never stores. Verification
proves the content, but not that the operator's key opens it.
"""

import base64
import re
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import chain, islice
from typing import IO, Final

import pyrage
from pyrage.x25519 import Identity, Recipient

from rostra.common.backup.archive import ARMOR_BEGIN, SEALED_MAGIC, BadSnapshot, without_spacing
from rostra.common.backup.pipe import Pipe
from rostra.errors import BadRequest

MAX_HEADER_BYTES: Final = 64 * 1024
MAX_HEADER_LINES: Final = 2048
"""Limits for a header, because pyrage has none, and parses it again after each line."""

_CORRUPT_HEADER: Final = "the encrypted snapshot is damaged or truncated: cannot read its header, or its format is not age v1"
_ARMOR_END: Final = b"-----ENDAGEENCRYPTEDFILE-----"
_OTHER_KEY: Final = re.compile(r"AGE-(SECRET-KEY-PQ|PLUGIN-[A-Z0-9._+-]+)-1", re.IGNORECASE)
_NO_MATCH: Final = "No matching keys found"
"""pyrage has one exception class for all errors in a header. This text distinguishes a wrong key."""

type PrivateKey = Identity


class WrongKey(BadRequest):
    """None of the keys can decrypt the file."""


def new_key() -> tuple[str, str]:
    """Generates a key. Returns the text of its key file, and its recipient."""
    key = Identity.generate()
    return f"# public key: {recipient_of(key)}\n{key}\n", recipient_of(key)


def recipient_of(key: PrivateKey) -> str:
    return str(key.to_public())


def public_key(recipient: str) -> Recipient:
    """Parses a recipient. Raises ``ValueError``, whose message does not quote the text, because it may be a private key."""
    try:
        key = Recipient.from_str(recipient)
        pyrage.encrypt(b"", [key])
    except KeyboardInterrupt, SystemExit:
        raise
    except BaseException:  # pyrage panics at a point of low order, and does not export the class of that exception
        raise ValueError("expected the public half of a backup key, which starts with age1") from None
    return key


def private_keys(text: str) -> list[PrivateKey]:
    """Parses the text of a key file, skipping keys of age's other types. Raises ``ValueError`` if it has no usable key, or a line that is
    neither a key nor a comment."""
    keys = []
    for number, line in enumerate(map(str.strip, text.replace("\ufeff", "").splitlines()), 1):
        if line and not line.startswith("#") and not _OTHER_KEY.match(line):
            try:
                keys.append(Identity.from_str(line))
            except pyrage.IdentityError:
                raise ValueError(f"line {number} is corrupt, or is not a key that starts with AGE-SECRET-KEY-1") from None
    if not keys:
        hint = " that rostra supports, only post-quantum or plugin keys: decrypt the backup with age -d" if _OTHER_KEY.search(text) else ""
        raise ValueError(f"the file contains no key{hint}")
    return keys


def seal(pieces: Iterable[bytes], *recipients: str) -> Generator[bytes]:
    """Yields the encrypted file, in one step for each input piece. A step may yield no bytes. Each recipient's key can decrypt it."""
    with closing(Pipe(partial(pyrage.encrypt_io, recipients=list(map(public_key, recipients))))) as pipe:
        yield from map(pipe.feed, pieces)
        yield pipe.finish()


def decryptor(keys: Sequence[PrivateKey]) -> Pipe:
    """Returns a pipe that decrypts a file. It raises ``WrongKey`` or ``BadSnapshot``. The file is complete only when ``finish`` has
    returned."""

    def decrypt(reader: IO[bytes], writer: IO[bytes]) -> None:
        try:
            pyrage.decrypt_io(reader, writer, keys)
        except pyrage.DecryptError as error:
            if str(error) == _NO_MATCH:
                raise WrongKey("it was sealed to another key") from None
            raise BadSnapshot(_CORRUPT_HEADER) from None
        except OSError:
            raise BadSnapshot("the encrypted snapshot is damaged or truncated") from None

    return Pipe(decrypt)


def unseal(pieces: Iterable[bytes], keys: Sequence[PrivateKey]) -> Iterator[bytes]:
    """Returns an iterator over the decrypted file. The call itself decrypts the start, and raises ``WrongKey`` or ``BadSnapshot``. The
    iterator raises ``BadSnapshot``."""
    rest, start = _without_armor(iter(pieces)), b""
    while (end := start.find(b"\n--- ", 0, MAX_HEADER_BYTES)) < 0:
        if len(start) >= MAX_HEADER_BYTES or (piece := next(rest, None)) is None:
            raise BadSnapshot(_CORRUPT_HEADER)
        start += piece
    if start.count(b"\n", 0, end) > MAX_HEADER_LINES:
        raise BadSnapshot(_CORRUPT_HEADER)

    def plain() -> Iterator[bytes]:
        with closing(decryptor(keys)) as pipe:
            yield from map(pipe.feed, chain([start], rest))
            yield pipe.finish()

    parts = filter(None, plain())
    return chain(list(islice(parts, 1)), parts)


def _without_armor(pieces: Iterator[bytes]) -> Iterator[bytes]:
    """Yields the binary form of a file that is binary or ASCII-armored. The armor is base64 between two marker lines. Decryption detects
    any change of the content. pyrage reads only the exact armor, and not one that a shell or an editor has saved, such as in UTF-16."""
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
