"""The DNS role: answers names of nodes and services from the views of the catalog.
Its entry point is ``rostra.agent.compose.dns``.

In the order of the data, from a question to its response:

``driver``          opens the sockets; ``datagram`` (UDP), ``stream`` (TCP, TLS) and ``servicer`` (gRPC) receive the messages
``responder``       answers each message, at once or in a task; with ``freshness``, ``rate_limit``, ``question_log`` and ``metrics``
``first_lookups``   decides which lookups of preloaded names wait for a barrier
``remote_questions`` leads a repeated message directly to the responder of its datacenter
``core``            message in, response out
``shares``          limits the questions that wait for one recursor, one datacenter or prepared queries
``query_runner``    executes prepared queries
``recursion``       interface to ``recursor``, which forwards names outside of our domains
``distances``       keeps the distances to other nodes up to date
``explainer``       reads the views for an explanation of an answer
``lookups``         parses and resolves a name for ``rostra explain``
``role``            connects all of this
"""
