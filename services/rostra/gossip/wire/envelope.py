"""Adds and removes the outermost layers of gossip datagrams and streams: the pool's label and the encryption (gossip-wire sections 4 and
5). The *label* is an optional name in front of each datagram and stream, which keeps different pools apart. A *box* is a message encrypted
with AES-GCM. On a stream, a *frame* is a box with a header that gives its size."""

import struct
from collections.abc import Callable
from typing import Final

from rostra.gossip.wire import boxes, limits
from rostra.gossip.wire.errors import Reason, WireError
from rostra.gossip.wire.keyring import Keyring
from rostra.gossip.wire.messages import MessageType

_LABEL: Final = MessageType.LABEL
_FRAME_HEADER: Final = struct.Struct(">BI")
FRAME_HEADER_BYTES: Final = _FRAME_HEADER.size


class Envelope:
    """Adds and removes the label and the encryption of one pool.

    ``entropy(n)`` returns ``n`` fresh random bytes of the system. Nonces must not repeat, so they never come from the seeded generator that
    the protocol logic uses. With a keyring but without ``verify_incoming``, unencrypted input is accepted too. Without ``verify_outgoing``,
    output is not encrypted. Operators use these two settings to turn on encryption in a running cluster.
    """

    def __init__(
        self,
        *,
        entropy: Callable[[int], bytes],
        keyring: Keyring | None = None,
        label: bytes = b"",
        verify_incoming: bool = True,
        verify_outgoing: bool = True,
    ) -> None:
        assert len(label) <= 255
        self._entropy = entropy
        self.keyring = keyring
        self._verify_incoming = verify_incoming
        self._verify_outgoing = verify_outgoing
        self._label = label
        self._label_header = bytes((_LABEL, len(label))) + label if label else b""

    @property
    def packet_overhead(self) -> int:
        """The bytes that label and encryption add to a datagram."""
        return len(self._label_header) + (boxes.OVERHEAD_BYTES if self._encrypts else 0)

    @property
    def _encrypts(self) -> bool:
        return self.keyring is not None and self._verify_outgoing

    def wrap_packet(self, packet: bytes) -> bytes:
        if self.keyring is not None and self._verify_outgoing:
            packet = boxes.encrypt_box(self.keyring.primary, packet, self._label, self._entropy(boxes.NONCE_BYTES))
        return self._label_header + packet

    def unwrap_packet(self, data: bytes) -> bytes:
        data = data[self.label_size(data) or 0 :]
        if self.keyring is None:
            return data
        try:
            return boxes.decrypt_box(self.keyring.keys, data, self._label)
        except WireError:
            if self._verify_incoming:
                raise
            return data

    def label_size(self, data: bytes) -> int | None:
        """Returns the size of the label header at the start of a datagram, or of the stream of the dialling side. Returns None if more
        bytes are needed.

        Rejects a wrong label, and a missing one if the pool has a label.
        """
        if not data:
            return None
        if data[0] != _LABEL:
            if self._label:
                raise WireError(Reason.WRONG_LABEL, "no label")
            return 0
        size = 2 + data[1] if len(data) > 1 else 2
        if len(data) < size or size == 2:
            if len(data) > 1 and size == 2:
                raise WireError(Reason.WRONG_LABEL, "empty label")
            return None
        if data[:size] != self._label_header:
            raise WireError(Reason.WRONG_LABEL, "wrong label")
        return size

    def wrap_stream(self, message: bytes, *, dialled: bool) -> bytes:
        """Returns the bytes that one side writes on a stream. Only the dialling side writes the label; both sides authenticate it."""
        if self.keyring is not None and self._verify_outgoing:
            header = _FRAME_HEADER.pack(MessageType.ENCRYPT, boxes.OVERHEAD_BYTES + len(message))
            message = header + boxes.encrypt_box(self.keyring.primary, message, header + self._label, self._entropy(boxes.NONCE_BYTES))
        return (self._label_header if dialled else b"") + message

    def frame_size(self, header: bytes) -> int:
        """Returns the size of the encrypted content that follows this frame header."""
        if self.keyring is None:
            raise WireError(Reason.ENCRYPTED, "the stream is encrypted and this pool has no keyring")
        size = int(_FRAME_HEADER.unpack(header)[1])
        if not boxes.OVERHEAD_BYTES <= size <= limits.FRAME_BYTES:
            raise WireError(Reason.OVERSIZED, "frame")
        return size

    def decrypt_frame(self, header: bytes, box: bytes) -> bytes:
        if self.keyring is None:
            raise WireError(Reason.ENCRYPTED, "the stream is encrypted and this pool has no keyring")
        return boxes.decrypt_box(self.keyring.keys, box, header + self._label)

    def check_plain_stream(self) -> None:
        """Rejects an unencrypted stream if the pool requires encryption."""
        if self.keyring is not None and self._verify_incoming:
            raise WireError(Reason.NOT_ENCRYPTED, "the stream is not encrypted and this pool requires it")
