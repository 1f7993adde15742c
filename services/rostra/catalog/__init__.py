"""The catalog role: nodes, services, checks, sessions, keys and access control. It is the state machine of the replicated log.

Data flows one way::

    writers -> command_writer -> consensus -> driver -> state -> publications -> watch streams, blocking queries

Doors and the path of a write:

``servicer``            CatalogService: one call for each read or write
``stream_servicer``     CatalogStreamService: writes and watches over long-lived streams; with ``stream_results``, and ``older_watchers``
                        for agents that do not notice a log that was put back
``keys_servicer``       KeyValueService; ``near_keys`` has single keys for the gateway of the same process
``sessions_servicer``   SessionService; ``election`` is one candidate for a lock
``registration_servicer``  RegistrationService: programs without an agent; their records are in ``programs``, pure;
                        ``session_renewals`` keeps them alive
``queries_servicer``    QueryService; ``query_execution`` finds the instances, here or in another datacenter, with ``query_results``
``console_servicer``    ConsoleService; the calculations are in ``console``
``access_servicer``     AclService; ``access_writes`` makes a command from a client's record; ``logins`` verifies credentials;
                        ``first_token`` is the bootstrap
``parts``               what the servicers share
``write_service``       writes of clients: ``access_control`` finds who a request acts for, ``command_rights`` says what a command needs
``idle_commands``       answers commands that need no right and would change nothing, without the log; pure
``request_ids``         what a request ID may find, and what is made of it; pure
``token_topics``        publishes what tokens may do
``audit_log``           records the writes of clients: ``audit`` makes the lines, pure, and ``audit_file`` stores them
``duplicate_ids``       refuses a registration that takes the node ID of a living node, before it is in the log
``command_writer``      proposes commands to consensus, and answers them when this catalog has applied them
``driver``              receives committed entries from consensus and applies them; asyncio shell of ``state``. ``discarded`` frees old keys

The state machine, pure:

``state``               applies commands. Read its first lines before you change it. ``moment`` is the place in the log
``registrations``       nodes, services and checks
``session_commands``    how sessions begin and end
``key_commands``        writes, locks and removes keys
``query_commands``      prepared queries; ``query_table`` finds them by name
``access_commands``     changes policies, roles, tokens, auth methods and binding rules
``transactions``        several operations that take effect together
``record_types``        registry: one row for each type of record
``store``               the records with their derived indexes, in ``tables``; with ``session_table``
``journal``             the topics that a command touches, and how to undo it
``effects``             which nodes, instances and checks a command changes in the eyes of people
``changes``             the latest of these effects, for the web console; beside the replicated state
``key_store``           the keys, in ``sorted_records``; with ``key_locks`` and ``deletions``
``access_tables``       the records of access control
``results``             outcomes of the last request IDs, so that a repeated request is applied once
``topic_types``         registry: one row for each type of topic
``visibility``          what a caller may see of a topic
``topic_indexes``       the log index at which each topic last changed

Reads:

``publications``        publishes the changes of watched topics, and wakes blocking queries; with ``watched_keys`` and ``key_publisher``
``read_rounds``         waits until the state is as fresh as a read demands
``read_service``        waits for the round and, for a blocking query, for a change
``queries``             the answers to single reads; pure. ``key_reads`` has those about keys and sessions,
                        ``access_reads`` those about access control, ``access_lists`` its lists in pages
``change_lists``        lists of the latest changes; ``history`` has the states of a service over time; pure
``visibility``          what a caller may see; pure. ``transaction_reads`` has the results of transactions

Snapshots and backups:

``frames``              records as length-prefixed messages; pure
``snapshot``            the whole state as bytes, and back; pure
``replaced_log``        before each new attachment: whether consensus still has the log that the state was made of
``handover``            reports the applied index to consensus, and sends it snapshots
``backup``              a backup file from the state, and the parts of a restore from a backup file; pure
``snapshot_servicer``   SnapshotService: backup and restore
``restore_upload``      checks an uploaded backup file and proposes its parts
``restore``             applies these parts; pure

Work of the leader's catalog:

``leadership``          the current leader, as consensus reports it
``member_tracker``      the LAN members, as gossip reports them
``reconcile``           compares members with the catalog; returns the commands that are missing; pure
``leader_loop``         proposes these commands while this server leads
``missing_nodes``       has gossip look for the nodes that it does not show alive; ``absences`` says when they count as failed, pure
``succession``          hands over the leadership while gossip does not answer
``autopilot``           keeps the Raft members equal to the servers in gossip; with ``server_health``
``autopilot_client``    asks the leader for the state of the servers
``session_expiry``      ends sessions that are not renewed; ``session_timers`` says when, pure
``access_leader``       begins access control, and removes expired tokens
``access_replica``      copies policies, roles and tokens from the primary datacenter; ``copies`` compares them, pure
``leader_channel``      how other servers reach the leader

``datacenters``         forwards requests to servers of other datacenters; ``primary`` does it for access control
``replication_servicer``  AclReplicationService: what other datacenters copy, and how the copies here are
``metrics``             Prometheus metrics
``role``                builds all of this

The types of commands are in ``rostra.model.commands``, the rules for their content in ``rostra.model.rules`` and ``key_rules``.
"""
