"""The consensus role: a replicated log of opaque commands (Raft, after Ongaro's thesis, 2014).

This package does not know what a command means, and no other package may depend on the fact that this is Raft.

Requests from this node's clients and from the other servers:

``servicer``          ConsensusService: proposals, reads, attached state machines, membership
``answers``           answers of one stream, in the order in which the work is completed
``read_rounds``       read rounds of one ReadIndex stream
``engine``            the interface of the log behind these services
``membership``        Raft's members, for operators
``raft_servicer``     RaftService: messages, snapshots and bootstrap proposals of other servers
``convert``           consensus values to protobuf messages and back
``wire``              Raft messages to protobuf messages and back

The asyncio shell:

``driver``            runs the core in turns; the public API of one server
``limits``            limits of the driver
``proposer``          collects proposals and appends them to the log
``proposals``         proposals whose outcome is not known yet
``reads``             readers that share one request to the core
``watch``             a value whose changes can be watched

The protocol, without clock, disk and network:

``core``              every transition of Raft
``model``             values that core, storage and driver exchange
``messages``          the messages of Raft
``timing``            timeouts
``log``               the core's view of the log
``configuration``     the cluster membership and its history
``retention``         how large the log may grow, and how much of it stays after a snapshot
``progress``          a leader's knowledge of one peer
``quorum``            calculations with majorities
``lease``             the leader lease
``grants``            read grants: followers answer default reads without asking the leader
``read_index``        reads that wait for proof of leadership
``ready``             the effects that the core asks of the driver, and its limits
``events``            events for logs and metrics

The disk:

``storage``           interface of the log store, and a store in memory
``storage_thread``    group commit in a thread
``disk_store``        the log store on disk: a journal for small writes, and LMDB
``journal``           a file of records, each on disk with one sync
``lmdb_store``        the log in LMDB
``lmdb_file``         its file, and how that becomes smaller
``check``             checks the log store before it is used
``recovery``          manual recovery with ``peers.json``

The other servers:

``transport``         interface through which the driver reaches them
``peers``             their addresses and connections
``tickets``           prove to another server that a call comes from a server
``link``              sends Raft messages to one peer
``forwarding``        forwards proposals to the leader
``snapshot_stream``   sends a snapshot to a peer

The state machines:

``state_machines``    those of Raft: snapshots, and the duties of a leader
``attachments``       the attached state machines, whatever the engine
``attachment``        delivers the log to one state machine
``snapshots``         snapshots as files
``snapshot_files``    access to them from the event loop

The whole role:

``role``              store, driver and services as one object
``servers``           the servers that gossip shows
``later_start``       a log that takes the place of one on etcd
``bootstrap``         the first configuration of a cluster of several servers
``metrics``           Raft metrics under Consul's names
``report``            log messages and ``rostra info``
"""
