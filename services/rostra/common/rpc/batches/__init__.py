"""Batches short calls to a catalog into shared messages (docs/design/channels.md#call-batching).

After a reload, batched calls use the old certificate for up to 30 s.

``limits``   the size limits of both sides, and the calls that have priority
``calling``  the caller's side: when a stream is open, and the calls on it
``serving``  the listener's side: runs each call with the listener's own methods
"""
