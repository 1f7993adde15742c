"""All limits on the input from the network, in one place.

The limits are memberlist's own where it has them (20 MiB for a stream, 40 MiB decompressed). The others are stricter, and each is well
above anything that a real peer was seen to send.
"""

from typing import Final

PACKET_EXPANDED_BYTES: Final = 256 * 1024
"""Decompressed bytes of one datagram, over all its parts. Real senders compress at most 1400 bytes."""

PACKET_MESSAGES: Final = 1024
"""Messages in one datagram, nested compounds included."""

NESTING: Final = 4
"""Compound and compress layers inside each other. Real senders use two."""

FRAME_BYTES: Final = 20 * 1024 * 1024
"""One encrypted frame of a stream, or a whole unencrypted stream."""

STREAM_EXPANDED_BYTES: Final = 40 * 1024 * 1024
"""Decompressed bytes of one stream message."""

USER_STATE_BYTES: Final = 20 * 1024 * 1024
"""The Serf state in a push-pull, and a user message on a stream."""

PUSH_PULL_ROWS: Final = 1024 * 1024
"""Members in one push-pull."""

PAST_EVENTS: Final = 65_536
"""User events read from one push-pull. This is more than a member records."""

COLLECTION_ITEMS: Final = 1024
"""Entries of one msgpack map or array. Does not apply to the lists of a Serf push-pull, which grow with the pool."""

TEXT_BYTES: Final = 16 * 1024
"""One text field. The longest in practice is the message of a key response."""

NAME_BYTES: Final = 512
"""A node name. Several must fit into one datagram."""

META_BYTES: Final = 512
"""Our own tags, encoded. Serf's limit."""

FOREIGN_META_BYTES: Final = 1024
"""Another member's tags, encoded. Other implementations do not check this; correct senders use at most 512."""

MEMBERS: Final = 65_536
"""Members known at the same time. Further names are rejected as forged."""

PACKET_COMPRESSED_BYTES: Final = 16 * 1024
"""Compressed content of a datagram. Real senders compress at most 1400 bytes, and decompression takes time."""
