"""The consensus role: a replicated log of opaque commands.
Its entry point is ``rostra.agent.compose.consensus``.

This package does not know what a command means, and no other package may depend on the engine. Each directory imports only those above it:

``core``     the Raft protocol, without clock, disk and network
``storage``  the log and the snapshots on disk
``service``  ConsensusService, for any engine
``peers``    connections to the other servers
``raft``     the engine that runs the core, and its role
``etcd``     the engine that keeps the log on an etcd cluster, and its role; imports nothing of ``raft``
"""
