"""The instances of a service as gRPC responses, built from a view.

Watches send full lists, so that clients need not handle deltas. Encoding the list for each watcher, on a server, would make the servers'
load grow with the number of watchers.

``selected``   the encoded instances that a request selects, shared by equal requests
``responses``  the messages of a watch, and the page of a list
"""
