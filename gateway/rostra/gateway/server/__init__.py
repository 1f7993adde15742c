"""Sockets and connections, and the steps of a request (docs/design/gateway.md).

``sockets``      the listening sockets
``protocol``     one connection: the parser, the order of responses, limits; ``memo`` has the heads that need no parser
``at_once``      answers a small read at a server straight from its bytes
``cycle``        the steps of every request: rules, token, route, answer
``rules``        checks that come before the token
``guard``        finds what the token of a request may do
``router``       finds the route of a request and runs it; ``unserved`` has Consul's endpoints that rostra does not have
``plain_reads``  small reads, which the catalog selects: keys, and the first reads of a service or node
``view_reads``   repeated and blocking reads, which the views answer without a task
``last_responses`` the members, services and leader, while they do not change
``reply``        sends a response, whole or as a stream
``listener``         state that all connections share
``clients``      the limits on the connections of one address
``long_queries`` the limit on the memory of blocking queries with long heads
``request_log``  logs each answered request
``refused_writes`` passes refused registrations and heartbeats to the refusal log
"""
