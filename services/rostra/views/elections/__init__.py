"""Leader election for the gRPC method ``Elect``, in whichever process the application calls.

``candidate``  one client in an election: renews its session, and holds the lock while it can
"""
