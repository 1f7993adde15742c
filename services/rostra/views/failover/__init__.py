"""Chooses the server that a hub uses (docs/design/views.md#failover).

``upstreams``      the catalogs that a hub may connect to
``core``           decides which one is used, and when it is left; ``preference`` chooses one while all are healthy; pure
``home_failover``  the same for roles that run as separate processes on a server, which prefer the server's own catalog; ``home`` tracks
                   whether they use it
``driver``         opens and closes the streams that the core requests
``connection``     the period in which one server is used; other calls are cancelled when the hub leaves that server
``causes``         why no catalog serves this process, for the errors of requests
"""
