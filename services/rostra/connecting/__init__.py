"""Opens a TCP connection to a name, by racing its addresses (RFC 8305). The agent, the commands and the client share this package, so it
needs only the standard library. Python tries addresses sequentially, so one that never responds would consume the timeout.

``rules``      the order and timing of the attempts, and which failure is reported
``streams``    the race with asyncio
``blocking``   the race without asyncio, whose import would slow down every command
``keepalive``  TCP keepalive for idle connections
``stopping``   the shutdown of a gRPC server and its connections
"""
