"""Values that roles and clients share: records of the catalog, members of a pool, commands of the log. No I/O.

``identity``       which node a process belongs to
``processes``      the processes of a node
``refused_entry``  an entry of a node that the catalog refuses
``lag``            since when an effect is missing; if that lasts, it is a trouble
``troubles``       registry: the lasting conditions that ``rostra status`` names, and their gossip tag
``addresses``      HOST:PORT
``members``        a member of a gossip pool, and its changes
``coordinates``    a network coordinate; ``nearness`` orders nodes by distance
``events``         a user event, and its encoding in a Serf user event
``servers``        the tags and the service by which servers are found
``dns_lookups``    what a DNS name stands for, and whether it resolves
``election``       the voters, while there is no leader
``autopilot``      the configuration and the health of the servers
``catalog``        nodes, services and checks, and the commands that change them
``conditions``     tags, metadata and health, by which a read selects records
``runners``        which agent checks an external node, by the hashing of ``rendezvous``
``virtual_nodes``  the nodes of applications that use a gateway replica instead of an agent
``proxies``        the ``Proxy`` of a service, which is only stored and shown
``keys``           keys with values, and transactions; ``key_responses`` are answers to reads of keys
``key_history``    the records and the command of the history of keys
``sessions``       sessions, which hold locks on keys
``queries``        prepared queries; with ``query_templates``, which puts parts of a name into their texts
``access``         the records of access control: policies, roles, tokens, auth methods, binding rules
``admission``      the gossip tag of a server that admits, and the keys that a new server gets
``authorities``    the authorities of a cluster, as programs fetch them
``links``          the reader's record of a link to another cluster
``secret``         what the secret of a token may be
``check_kinds``    registry: one row for each kind of health check
``plain``          finds the host and port in an address that was written as a URL or with a port
``rules``          the limits for the content of a command, checked before it is proposed; ``key_rules`` those for keys and sessions,
                   ``query_rules`` those for prepared queries, ``access_rules`` those for access control
``list_limits``    the limits for the lists and maps of a request, checked before it is converted
``changes``        the union of all commands
``commands``       registry: one row for each type of command, with its level
``authors``        who caused a command
``maintenance``    orders for maintenance, from the leader to an agent
``older_forms``    commands without the fields that the last release accepted and did not store
``consensus``      the replicated log as clients of ConsensusService see it
``cluster_ids``    the ID of a log that was renamed
``first_index``    where a new log begins, so that indexes never fall
``topics``         the parts of the catalog that clients can watch; ``selections`` ask for pages; ``packed_instances`` encodes records
``small_reads``    what a small read asks the catalog for, and what it gets
``wan_addresses``  nodes and services as other datacenters see them
``history``        whether views are of the log that the servers have now, or of one from before it was put back
``consistency``    how fresh a read must be
``proto``          converts all of these to protobuf messages and back; ``proto_keys`` does it for keys and sessions, ``proto_queries``
                   for prepared queries, ``proto_access`` for access control, ``proto_topics`` for the entries of topics
"""
