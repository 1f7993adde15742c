"""The instances of a service as gRPC responses, built from a view (docs/design/listeners.md#service-watches).

``selected``   the encoded instances that a request selects, shared by equal requests
``responses``  the messages of a watch, and the page of a list
"""
