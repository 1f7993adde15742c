"""The connections to the other servers.

``transport``        interface through which the driver reaches them
``peers``            their addresses and connections
``link``             sends Raft messages to one peer; ``wire`` converts them to protobuf messages and back
``forwarding``       forwards proposals to the leader
``snapshot_stream``  sends a snapshot to a peer
"""
