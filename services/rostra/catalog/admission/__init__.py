"""The catalog's part of admission: the members of a secure cluster, and its secrets (docs/design/admission.md).

A member's *record* is its token. An *edge* is a replica of DNS or the gateway, and a *link* is another cluster that reads this one.

``admissions``     creates invitations, and decides who joins
``invitations``    which invitations belong to the files of ``rostra init``, and which are outdated
``edges``          the rules for replicas
``heartbeats``     the leader's in-memory list of running replicas
``holders``        finds everything that could obtain a new secret
``members``        lists the admitted nodes, and removes them
``node_policies``  which policies a node's own token may get
``link_policies``  which policies a link may get
``link_provider``  invites, admits, lists and revokes inbound links
``member_sweep``   the leader removes the records of silent members, and deregisters nodes without a record
``leases``         expires the records of servers on etcd, which keeps no list of absent members
``reports``        authenticates and records a member's report
``secrets``        keeps the cluster secrets in the log, and drives their rotation
``steps``          the steps of a rotation, and which nodes each waits for
``slow_clients``   how long a step waits for a client
``backup_key``     the key that encrypts backups, and which servers have backed up the current secrets
``servicer``       SecretsService
``link_servicer``  LinkService
"""
