"""Leader election for the gRPC method ``Elect``, in whichever process the application calls.

A candidate that runs in a catalog would be lost with that server. A stopping process releases its leaders' locks, because a lock delay
would leave the application without a leader at every restart.

``streams``    serves the streams of one process, and withdraws their candidates before it stops
``candidate``  one client in an election: renews its session, and holds the lock while it can
``access``     what a candidate needs from its process; a gateway and a catalog implement it
"""
