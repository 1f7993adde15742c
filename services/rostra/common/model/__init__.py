"""The data model that roles and clients share: catalog records, gossip members and log commands. No I/O.

``identity``         which node a process belongs to
``processes``        the processes of a node
``refused_entry``    a service or check of a node that the catalog refuses
``lag``              tracks how long an expected effect has been missing
``troubles``         registry: the persistent problems that ``rostra status`` shows, and their gossip tag
``addresses``        HOST:PORT
``known_peers``      the content of a gossip pool's peers file
``members``          a member of a gossip pool, and its changes
``coordinates``      a network coordinate; ``distance`` orders nodes by distance, and ``proto_coordinates`` converts it
``events``           a user event, and its encoding in a Serf user event
``servers``          the tags and the service by which servers are found
``dns_lookups``      what a DNS name refers to, and whether it resolves
``election``         the state of the voters while there is no leader
``autopilot``        the configuration and the health of the servers
``catalog``          nodes, services and checks, and the commands that change them
``conditions``       the tags, metadata and health by which a read selects records
``runners``          which agent checks an external node, by the hashing in ``rendezvous``
``virtual_nodes``    the nodes of applications that use a gateway replica instead of an agent
``proxies``          the ``Proxy`` of a service, which is only stored and shown
``keys``             keys with values, and transactions; ``key_responses`` are the responses to KV reads
``key_history``      the records and the command for key history
``sessions``         sessions, which hold locks on keys
``queries``          prepared queries; ``query_templates`` substitutes parts of a name into their texts
``access``           the ACL records: policies, roles, tokens, auth methods, binding rules
``admission``        the gossip tag of a server that admits nodes, and the keys that a new server gets
``authorities``      the CAs of a cluster, as applications fetch them
``links``            the record of a link to another cluster that this one reads
``secret``           validates the secret of a token
``check_kinds``      registry: one row for each kind of health check; ``check_credentials`` masks a check's secrets
``address_parsing``  finds the host and port in an address that was written as a URL or with a port
``rules``            validates the content of a command before it is proposed; ``key_rules`` does so for keys and sessions, ``query_rules``
                     for prepared queries, ``access_rules`` for ACL records
``list_limits``      the limits for the lists and maps of a request, checked before it is converted
``changes``          the union of all commands
``commands``         registry: one row for each type of command, with the version level that it requires
``authors``          who caused a command
``token_replacement``  how agents keep the registrations of a replaced token, and what depends on a token
``maintenance``      maintenance orders from the leader to an agent
``consensus``        the replicated log as clients of ConsensusService see it
``cluster_ids``      the ID of a log that was renamed
``first_index``      the index at which a new log starts, so that indexes never decrease
``topics``           the parts of the catalog that clients can watch; ``selections`` request pages; ``packed_instances`` encodes records
``small_reads``      the requests and results of small reads from the catalog
``wan_addresses``    nodes and services as other datacenters see them
``log_position``     detects whether views come from the servers' current log, or from one before a rollback
``consistency``      how fresh a read must be
``proto``            converts all of these to protobuf messages and back; ``proto_keys`` does so for keys and sessions, ``proto_queries``
                     for prepared queries, ``proto_access`` for ACL records, ``proto_topics`` for the entries of topics
"""
