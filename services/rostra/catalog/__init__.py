"""The catalog role: nodes, services, checks, sessions, keys and access control. It is the state machine of the replicated log.
Its entry point is ``rostra.agent.compose.catalog``.

Data flows one way::

    servicers -> serving -> driver.command_writer -> consensus -> driver -> core -> store -> topics -> streams, blocking queries

The state machine. Every version must apply a command identically, so these two are not divided by feature:

``store``          the records and their indexes
``core``           applies commands to the store

Around it:

``driver``         proposes commands, and applies committed entries
``topics``         publishes the changes to watchers
``authorization``  finds the token of a request, and what it permits
``audit``          the audit log
``federation``     forwards requests to other datacenters
``serving``        what all servicers share: fresh reads and authorized writes
``selection``      reads without a view: selects records by permissions and conditions
``cluster``        the leader's work on members and servers

One directory for each subject, with its gRPC service:

``discovery``      nodes, services and checks
``streams``        the streams of the agents
``kv``             keys and transactions
``sessions``       sessions and elections
``agentless``      virtual nodes, for the clients of gateway replicas
``queries``        prepared queries
``acl``            tokens, policies, roles and logins
``admission``      members, invitations and the secrets of the cluster
``links``          read-only links to and from other clusters
``backup``         backup and restore
``console``        the data of the web console

``role``           builds all of this; ``metrics`` has its Prometheus metrics

The types of commands are in ``rostra.common.model.commands``, the rules for their content in ``rules`` and ``key_rules`` beside it.
"""
