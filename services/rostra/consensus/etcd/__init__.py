"""The etcd backend: keeps the replicated log in an etcd cluster that the user already runs, instead of in Raft.

The log:

``keys``            the keys in etcd, and their values
``log``             the log on this server, and the rule by which a batch is appended
``state``           what this server knows of the cluster, as read from etcd
``bootstrap``       the first transaction of a cluster
``follow``          catches up with the log, and watches it
``clocks``          timestamps for batches, and detection of clock skew
``write``           group commit
``reads``           linearizable reads
``servers``         whether this server can reach the other servers, and belongs to their cluster
``lease``           the lease of a server, and leadership
``levels``          the highest command level (format version) that the log may hold
``snapshots``       snapshots in etcd, and trimming

The services on top of it:

``driver``          one server as a whole; implements ``Engine``
``machines``        the attached state machines
``membership``      the servers, for operators
``troubles``        reports the persistent problems that ``driver`` and ``health`` detect
``role``            the role, used instead of ``rostra.consensus.raft.role``
``startup_client``  reads the log before the role starts, and appends the first command to an empty log

The calls to etcd:

``access``          the calls that this package needs
``methods``         etcd's methods, and how to write requests
``failures``        classifies failed calls by whether the request may have been applied
``watching``        one watch on one member
``member``          the channel to one member
``login``           authenticates to etcd, and renews the token
``members``         calls to the etcd cluster, through whichever member responds
``health``          versions, and the size of the database: metrics and warnings
"""
