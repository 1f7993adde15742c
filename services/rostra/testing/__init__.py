"""Agents for tests: a pytest plugin with the fixtures ``rostra_agent`` and ``rostra_cluster`` (docs/guides/use/testing.md).

``plugin``    the fixtures; pytest loads it by its entry point
``run``       the agents of one run of pytest; a failed test shows their logs
``redirect``  redirects the application under test to the test's agent
``agent``     an agent: addresses, log, faults; ``service`` is an instance whose health the test controls
``cluster``   several agents, and the network between them
``launcher``  starts agents, with ``addresses`` of their own; ``requests`` calls their HTTP API
``forked``    starts processes through a ``fork_server``, which has imported rostra already
``spawned``   starts them without a fork, on macOS
``faults``    runs inside an agent, and injects clock jumps and network partitions

Tests use the types ``Agent``, ``Cluster`` and ``StartCluster`` for their annotations.
"""

# pytest imports this package in every run.
lazy from rostra.testing.agent import Agent, AgentFailed
lazy from rostra.testing.cluster import Cluster, StartCluster
lazy from rostra.testing.service import Service

__all__ = ["Agent", "AgentFailed", "Cluster", "Service", "StartCluster"]
