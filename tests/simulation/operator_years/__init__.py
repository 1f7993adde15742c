"""A seeded test of an operator's years with a secure cluster (docs/contributing/testing.md#an-operators-years).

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
