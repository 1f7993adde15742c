"""The ``watches`` of the configuration. They run beside the local role, because a node has exactly one process with that role.

``runner``    sends blocking queries to the HTTP API, and passes each change to the handler
``handlers``  runs a program, or sends a request
"""
