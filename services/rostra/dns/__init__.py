"""The DNS role: resolves the names of nodes and services from the views of the catalog.

Its entry point is ``rostra.agent.compose.dns``.

The modules, in the order in which a query passes through them:

``driver``         opens the sockets; ``datagram`` (UDP), ``stream`` (TCP, TLS) and ``servicer`` (gRPC) receive the messages
``responder``      handles each message, synchronously or in a task; uses ``freshness``, ``rate_limit``, ``question_log`` and ``metrics``
``first_lookups``  decides which lookups of preloaded names wait for a read barrier
``absent_names``   proves from the preloaded lists that a name does not exist
``absent_queries``  proves the same for prepared queries
``remote_routes``  routes a repeated query directly to the responder of its datacenter
``core``           builds the response to a message, without I/O
``shares``         limits the queries that wait for one recursor, one datacenter or prepared queries
``query_runner``   executes prepared queries
``recursion``      interface to ``recursor``, which forwards names outside of our domains
``recursor_responses``  reads what a recursor returns
``distances``      keeps the distances to other nodes up to date
``explainer``      reads the views in order to explain why answers contain an instance or not
``lookups``        parses and resolves a name for ``rostra explain``
``role``           connects all of this
"""
