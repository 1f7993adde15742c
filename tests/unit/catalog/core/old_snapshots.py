"""Turns a snapshot into one that does not say whether a lock was granted, as the releases wrote it."""

from rostra.common.backup.frames import FrameReader, decode_frame, encode_frame


def as_old_snapshot(data):
    reader = FrameReader()
    reader.feed(data)
    frames = [decode_frame(each) for each in reader.take(2**20)]
    frames[0].preamble.ClearField("never_locked")
    return b"".join(map(encode_frame, frames))
