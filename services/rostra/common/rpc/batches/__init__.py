"""Short calls of a catalog's methods, several in one message (docs/design/channels.md#call-batching).

``limits``   the sizes that both sides keep to, and the calls that go first
``calling``  the caller's side: when a stream is open, and the calls on it
``serving``  the listener's side: runs each call with the listener's own methods
"""
