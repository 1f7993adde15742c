"""Leader election for the gRPC method ``Elect``, in whichever process the application calls (docs/design/failover.md#leader-election).

``streams``    serves the streams of one process, and withdraws their candidates before it stops
``candidate``  one client in an election: renews its session, and holds the lock while it can
``access``     what a candidate needs from its process; a gateway and a catalog implement it
"""
