"""The catalog's state machine. Pure.

``state``             applies commands. Read its determinism rule before you change anything here
``registrations``     nodes, services and checks
``session_commands``  creates and invalidates sessions
``key_commands``      writes, locks and removes keys
``query_commands``    prepared queries
``access_commands``   policies, roles, tokens, auth methods and binding rules
``link_commands``     links to other clusters
``transactions``      several operations that take effect atomically
``restore``           applies the parts of a backup
``restore_trust``     keeps a secure cluster's members and administrators during a restore
``restore_virtual``   keeps the current instances of virtual nodes during a restore
``results``           the outcomes of recent requests, so that a repeated request is applied only once
``request_ids``       limits what a caller can obtain by reusing a request ID
``snapshot``          serializes and deserializes the whole state
``frames``            encodes records as length-prefixed messages
``assignments``       finds the agent that runs each check of an external node
"""
