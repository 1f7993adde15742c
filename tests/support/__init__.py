"""What tests of every kind share, and the benchmarks with them.

``tiers``          decides which command runs a test
``costs``          the option ``--costs``
``slow_clock``     the option ``--slow-clock``
``waiting``        ``eventually`` and ``until``: wait for a condition, never for a time
``pressure``       makes time limits longer on a busy machine
``sizes``          the usual and the full size of a test
``virtual_time``   clocks for event loops that take no real time
``work``           counts work, where a test would otherwise measure time
``damage``         cuts a file short, empties it, or fills it with zeros
``ports``          free ports
``system``         what Linux knows about a process
``users``          runs a program as another user
``consul``         starts a real Consul
``oidc_provider``  starts a real provider of OpenID Connect
``connector``      channels without TLS, for roles that run without an agent
``gossip``         empties the queues of a gossip core
``install-peers``  a script that installs Consul, Serf and etcd

``tests/process/harness`` starts rostra's own processes.
"""
