"""Reads what a gRPC port announces."""

import struct

INITIAL_WINDOW_SIZE = 4


def window(connection):
    """Returns the flow control window of a call, from the server's first frame (RFC 9113, section 6.5)."""
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0")
    with connection.makefile("rb") as frames:
        return dict(struct.iter_unpack("!HI", frames.read(int.from_bytes(frames.read(9)[:3]))))[INITIAL_WINDOW_SIZE]
