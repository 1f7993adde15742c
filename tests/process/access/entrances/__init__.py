"""Every method and every route, at every listener, for callers without the permissions.

- ``expected``: what is public, what is filtered, and what stays open without TLS. Everything else must be refused.
- ``methods`` and ``routes``: requests for all that the contracts and the gateway's table have.
- ``records``: what the requests aim at, and the words that no response may have.
- ``calls``: listeners, callers, and one request of either protocol.
- ``cluster``: the running cluster. ``sweep`` sends the requests to it, and judges the responses.
- ``expiry``: streams and blocking queries that are open while their permissions end.
"""
