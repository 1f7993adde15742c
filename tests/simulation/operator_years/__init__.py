"""A seeded test of an operator's years with a secure cluster.

Operations on a secure cluster can work individually but fail in combination: a backup lacks the new CA, or a client that was offline
rejects a new invitation. There are too many such sequences to test with real processes.

A seeded generator picks commands that admit, remove, compromise and lose machines, rotate secrets, restore backups, corrupt files and
advance time by days. They run in one process on a virtual clock, using the production CLI, gateway, catalog and admission code. Every
command from the guides must succeed, and these invariants must hold:

1. Every uncompromised node that is running and connected recovers automatically within 120 s.
2. A removed machine gains nothing from the keys, invitations and tokens that it ever had.
3. Whenever the ``backups`` status is passing, the total loss recovery procedure restores the current members and secrets.
4. A client has exactly the policies that the operator gave it.
5. A connected replica has the current CA while it has a record, and otherwise exits.
6. A new lock holder has a higher ``ModifyIndex`` and ``LockIndex`` than all previous holders.
7. An empty cluster keeps a marker next to the lost cluster's backups until it is restored. A rejected node learns whether the cluster is
   new or the node was removed.
8. A restore reports the latest backup if it is unreadable. Servers replace a truncated or deleted backup.
9. A rotation completes within 100 s even if a client cannot follow it, and ``rotate status`` identifies that client.
10. An agent either replaces a corrupt admission or keyring file, or exits with the file name and recovery instructions.

A failing sequence is shrunk to a minimal one, and printed as an entry for ``REGRESSIONS`` in ``test_years.py``.

Raft, gossip, the ``local`` role, ports and disks are fakes; ``tests/process/admission`` tests the real ones together. The simulation does
not cover etcd, S3, services, LMDB files, separate processes or older versions. All agents share one clock and one list of conditions, so
the invariants inspect files and errors instead. Only servers change addresses, after a total loss. Commands are never interrupted by a
crash. Hours are skipped by stepping the wall clock, so no timers fire during them.

``python -m tests.simulation.operator_years --help`` shows how to run it.

``sequences``         draws commands from a seed, runs them, and shrinks a failure
``years``             what each command does, as the guides say
``rules``             what must hold after each command
``outcasts``          what a removed machine has, and what it tries with that
``faults``            what hinders a client, and how a file is corrupt
``replicas``          replicas of DNS and the gateway
``site``              the machines, their network, and the operator's shell
``product``           builds an agent. No other module uses private names of the product
``gossip_servicer``   the stand-in for gossip
``raft_servicer``     the stand-in for Raft
``local_servicer``    the stand-in for the role ``local``
``clock``             the virtual clocks, and seeded randomness
"""
