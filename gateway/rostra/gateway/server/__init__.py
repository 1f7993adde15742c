"""Sockets and connections, and the steps of a request (docs/design/gateway.md).

``sockets``         the listening sockets
``protocol``        one connection: the parser, the order of responses, limits; ``memo`` recognizes known heads without the parser
``fast_path``       serves a small read on a server straight from the request's bytes
``cycle``           the steps of every request: rules, token, route, response
``rules``           checks that come before the token
``guard``           resolves a request's token, and checks its permissions
``router``          finds the route of a request and runs it; ``unserved`` handles Consul's endpoints that rostra lacks
``small_reads``     small reads, which the catalog serves directly: keys, and the first reads of a service or node
``view_reads``      repeated and blocking reads, which are served from views without a task
``last_responses``  caches the members, services and leader while they do not change
``reply``           sends a response, whole or as a stream
``listener``        state that all connections share
``clients``         the limits on the connections of one address
``long_queries``    the limit on the memory of blocking queries with long heads
``request_log``     logs each completed request
``refused_writes``  passes refused registrations and heartbeats to the refusal log
"""
