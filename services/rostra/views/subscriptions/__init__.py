"""The topics of a hub, and their states on the Watch stream. No module here does I/O.

``table``           all topics of a hub; handles the events of the stream, and updates the views
``subscription``    the state of one topic, and the pins that protect it from release
``outbox``          which request is sent next
``eviction``        the limits in number and bytes: which topics are released, and which are refused
``response_cache``  the cached responses about services and nodes that are not subscribed
``confirmations``   which of the cached responses are still valid
"""
