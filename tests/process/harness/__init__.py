"""Starts rostra's processes for tests, and talks to them.

``deployment`` is a single node. There are three harnesses for clusters, and ``defaults`` has their shared timers:

``machines``      the test chooses the flags of each agent, and starts it: bootstrap, admission, gossip, upgrades
``fleet``         a ready cluster whose nodes run as one process or as a process for each role, with a network that can be partitioned
``faults.fleet``  the cluster of the fault runs, with its own disks, clocks and network namespaces (in ``tests/process/faults``)
"""
