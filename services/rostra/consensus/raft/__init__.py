"""The Raft engine: performs the I/O, with asyncio, for the pure protocol in ``rostra.consensus.core``.

``servicer``        RaftService: messages, snapshots and bootstrap proposals of other servers
``driver``          runs the core in turns; the public API of one server
``proposer``        collects proposals and appends them to the log
``reads``           linearizable reads; concurrent readers share one request to the core
``key_writes``      the key writes at the end of the log, which other reads need not wait for
``state_machines``  snapshots of the attached state machines, the size of the log, and pending disk work
``membership``      Raft's members, for operators
``servers``         the servers that gossip shows
``bootstrap``       the first configuration of a cluster of several servers
``waiting``         logs what a server without a leader is waiting for
``dev_merge``       merges the clusters of dev agents that meet late
``role``            store, driver and services as one object
"""
