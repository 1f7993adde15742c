"""Sockets and connections, and the steps of a request (docs/design/gateway.md).

``sockets``      the listening sockets
``protocol``     one connection: the parser, the order of answers, limits; ``memo`` has the heads that need no parser
``cycle``        the steps of every request: rules, token, route, answer
``rules``        checks that come before the token
``guard``        finds what the token of a request may do
``router``       finds the route of a request and runs it; ``unserved`` has Consul's endpoints that rostra does not have
``view_reads``   catalog reads, which wait without a task; ``key_gets`` does the same for keys and short lists
``reply``        sends an answer, whole or as a stream
``door``         state that all connections share
``clients``      the limits on the connections of one address
``long_queries`` the limit on the memory of blocking queries with long heads
``request_log``  logs each answered request
"""
