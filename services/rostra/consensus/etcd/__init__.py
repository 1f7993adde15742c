"""The log on an etcd cluster that the user already runs.

The log:

``keys``         the keys in etcd, and their values
``log``          the log on this server, and the rule by which a batch is appended
``state``        what this server knows of the cluster, as read from etcd
``bootstrap``    the first transaction of a cluster
``follow``       catches up with the log, and watches it
``clocks``       the time and the date for batches; the comparison of wall clocks
``write``        group commit
``reads``        linearizable reads
``servers``      whether this server reaches the others, and is of their cluster
``office``       the lease of a server, and leadership
``levels``       the level of commands that the log may hold
``snapshots``    snapshots in etcd, and trimming

The services on top of it:

``driver``       one server as a whole; implements ``Engine``
``machines``     the attached state machines
``membership``   the servers, for operators
``troubles``     reports what ``driver`` and ``health`` find
``role``         the role, in the place of ``rostra.consensus.raft.role``
``visitor``      reads the log, and gives an empty one its first command, before the role starts

The calls to etcd:

``access``       the calls that this package needs
``methods``      etcd's methods, and how to write requests
``failures``     what a failed call says about its request
``watching``     one watch on one member
``member``       the channel to one member
``login``        user, password and the token for them
``members``      calls to the etcd cluster, through whichever member answers
``health``       versions, and the size of the database: metrics and warnings
"""
