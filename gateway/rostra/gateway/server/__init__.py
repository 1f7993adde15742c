"""Sockets and connections, and the steps of a request (docs/design/gateway.md).

``sockets``      the listening sockets
``protocol``     one connection: the parser, the order of answers, limits; ``memo`` has the heads that need no parser
``cycle``        the steps of every request: rules, token, route, answer
``rules``        checks that come before the token
``guard``        finds what the token of a request may do
``router``       finds the route of a request and runs it; ``unserved`` has Consul's endpoints that rostra does not have yet
``view_reads``   catalog reads, which wait without a task; ``key_gets`` does the same for single keys
``reply``        sends an answer, whole or as a stream
``door``         state that all connections share
``request_log``  logs each answered request
A request takes one of four ways, the cheapest that can answer it. tests/unit/gateway/server/test_ways.py checks that all four send the same
bytes:

1. **Memo**: the head is known byte for byte. ``protocol`` finds its prepared read without a parser.
2. **Catalog read**: ``protocol`` parses the request, and ``cycles.ReadCycle`` answers from the views, without a task if possible. For
   single keys, ``key_gets.KeyCycle`` does the same with the catalog.
3. **Write**: ``protocol`` collects the body, and ``handling.WriteCycle`` runs the endpoint, without ASGI.
4. **Application**: ``cycles.ApplicationCycle`` passes everything else to ``app``, through ASGI and Starlette.

``sockets``       the listening sockets
``door``          state that all connections share
``protocol``      one connection: parser, memo, order of answers, limits
``cycles``        one request and its answer, by way 1, 2 or 4; ``key_gets`` for single keys
``handling``      one request and its answer, by way 3
``known_writes``  recognizes writes with the headers of an earlier one, without the parser
``app``           the ASGI application, and the rules for each request
``guard``         finds what the token of a request may do
``unserved``      answers for Consul's endpoints that rostra does not have yet
``busy_poll``     keeps the loop awake between quick requests
``request_log``   logs each answered request
"""
