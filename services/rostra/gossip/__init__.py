"""The gossip role: cluster membership and failure detection (SWIM, Lifeguard), in the wire format of memberlist and Serf.
Its entry point is ``rostra.agent.compose.gossip``.

The protocol, without clock and sockets:

``wire``             bytes to messages and back
``swim``             memberlist's layer: which members are alive
``serf``             Serf's layer: tags, events, queries, leaving
``core``             one member of one pool: connects these layers; ``effects`` is the I/O that it requests from the driver

One pool:

``transport``        the UDP and TCP sockets
``driver``           runs one core on asyncio: timers, datagrams, streams
``pool``             public interface of one gossip pool
``discovery``        finds and joins the pool, and new servers; ``joining`` resolves and retries join addresses
``cluster_tracker``  which cluster this member belongs to, and whether a server of it is alive
``restored``         moves a client to the servers that have restored its lost cluster
``network_faults``   reports blocked UDP and a lost address
``auto_join``        finds join addresses with a command or in a cloud
``persistence``      decides when the files of a pool are read and written; ``storage`` has the files: keyring and known peers
``query_run``        collects the responses to one query
``key_changes``      stores each change of the keyring before it takes effect
``replicated_keys``  sends keyring operations to the servers if the Raft log holds the keys
``feed``             bounded subscriptions to changes and events
``log``              log lines of a pool, rate-limited; ``metrics`` counts the same events
``name_conflicts``   reports a name conflict between two processes

The role:

``servers``          finds servers among the members and joins them to the WAN pool
``servicer``         GossipService: converts between proto and domain types
``role``             runs the LAN pool and, on servers, the WAN pool

"gossip-wire section N" in these files refers to docs/design/gossip-wire.md.
"""
