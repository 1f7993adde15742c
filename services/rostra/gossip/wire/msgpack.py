"""The msgpack dialect of the protocol (gossip-wire section 2): writes the raw types of the old specification, reads every form.

The C library decodes. Its limits reject a header that announces more than ``COLLECTION_ITEMS`` elements before memory is allocated for them
(an ``array32`` header for four billion entries has only five bytes). Nesting multiplies this limit at most by the library's depth limit of
1024.
"""

from collections.abc import Callable
from typing import Any, Final, cast

import msgpack

from rostra.gossip.wire import limits
from rostra.gossip.wire.errors import Reason, WireError

_DECODE_ERRORS: Final = (ValueError, TypeError, OverflowError, RecursionError, msgpack.UnpackException)
"""All errors that the library raises for invalid input. TypeError: an unhashable map key."""

_LIMITS: Final[dict[str, Any]] = {
    "raw": True,
    "strict_map_key": False,
    "max_array_len": limits.COLLECTION_ITEMS,
    "max_map_len": limits.COLLECTION_ITEMS,
    "max_ext_len": 0,
}

_packer = msgpack.Packer(use_bin_type=False)


class NeedMore(Exception):
    """The object is not complete yet."""


def encode(value: object) -> bytes:
    """Encodes ``value`` by the old specification: text and bytes are both raw, never ``str8`` or ``bin``."""
    return cast(bytes, _packer.pack(value))


def map_header(pairs: int) -> bytes:
    """Returns the header of a map with this number of pairs. The caller appends each encoded key and value."""
    return cast(bytes, _packer.pack_map_header(pairs))


def decode(data: bytes) -> object:
    """Decodes the first object in ``data``. Its keys and raw values stay bytes. Trailing bytes are ignored, as by real peers."""
    try:
        return cast(object, msgpack.unpackb(data, **_LIMITS))
    except msgpack.ExtraData as trailing:
        return cast(object, trailing.unpacked)
    except _DECODE_ERRORS as error:
        raise WireError(Reason.MALFORMED, type(error).__name__) from None


def decode_map(data: bytes) -> dict[object, object]:
    return as_map(decode(data))


def as_map(value: object) -> dict[object, object]:
    if not isinstance(value, dict):
        raise WireError(Reason.MALFORMED, "not a map")
    return value


class Reader:
    """Reads objects one after another from bytes that may still be incomplete.

    Every method raises ``NeedMore`` if its object is not complete, and may be called again after ``feed``. The parsed part of an incomplete
    object is kept, so that slow senders do not cause repeated parsing.
    """

    def __init__(self, capacity: int) -> None:
        self._unpacker = msgpack.Unpacker(max_buffer_size=max(capacity, 1), **_LIMITS)
        self._fed = 0
        """The total number of bytes passed to ``feed``."""
        self._buffer = bytearray()  # from the start of the object that is being read
        self._raw_from: int | None = None
        """The stream offset of the incomplete object that ``raw`` is reading; None if there is none."""

    @classmethod
    def of(cls, data: bytes) -> Reader:
        """Creates a reader for complete data."""
        reader = cls(len(data))
        reader.feed(data)
        return reader

    def feed(self, data: bytes) -> None:
        try:
            self._unpacker.feed(data)
        except _DECODE_ERRORS:  # BufferFull is an UnpackException
            raise WireError(Reason.OVERSIZED, "stream") from None
        start = self._unpacker.tell() if self._raw_from is None else self._raw_from
        del self._buffer[: start - (self._fed - len(self._buffer))]
        self._buffer += data
        self._fed += len(data)

    def value(self) -> object:
        return self._read(self._unpacker.unpack)

    def map(self) -> dict[object, object]:
        return as_map(self.value())

    def raw(self) -> bytes:
        """Returns the next object without decoding it. Only its end is determined; errors inside are found when it is decoded."""
        if self._raw_from is None:
            self._raw_from = self._unpacker.tell()
        self._read(self._unpacker.skip)
        start, self._raw_from = self._raw_from, None
        before = self._fed - len(self._buffer)
        return bytes(self._buffer[start - before : self._unpacker.tell() - before])

    def map_pairs(self, limit: int) -> int:
        """Reads a map header and returns the number of pairs; 0 for nil. For maps that may exceed ``COLLECTION_ITEMS``: read each key and
        value with ``value``."""
        return self._count(self._unpacker.read_map_header, limit)

    def array_items(self, limit: int) -> int:
        """Reads an array header and returns the number of items; 0 for nil."""
        return self._count(self._unpacker.read_array_header, limit)

    def octets(self, size: int) -> bytes:
        """Returns the next ``size`` bytes without decoding them."""
        if self._fed - self._unpacker.tell() < size:
            raise NeedMore
        return cast(bytes, self._unpacker.read_bytes(size))

    def rest(self) -> bytes:
        """Returns all unread bytes without decoding them."""
        return self.octets(self._fed - self._unpacker.tell())

    def _count(self, read_header: Callable[[], int], limit: int) -> int:
        try:
            count = read_header()
        except msgpack.OutOfData:
            raise NeedMore from None
        except _DECODE_ERRORS:  # the read position is unchanged: nil counts as an empty collection, any other type is an error
            if self.value() is not None:
                raise WireError(Reason.MALFORMED, "not a collection") from None
            return 0
        if count > limit:
            raise WireError(Reason.OVERSIZED, "collection")
        return count

    @staticmethod
    def _read(read: Callable[[], object]) -> object:
        try:
            return read()
        except msgpack.OutOfData:
            raise NeedMore from None
        except _DECODE_ERRORS as error:
            raise WireError(Reason.MALFORMED, type(error).__name__) from None
