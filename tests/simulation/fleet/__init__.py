"""A fleet of real hubs against three modelled servers, on a virtual clock. ``python -m tests.simulation.fleet --help`` shows how to run it.

``costs``       what each piece of work costs a server, and the queue in which it waits
``cluster``     the servers as Raft sees them: heartbeats, elections, barriers and writes
``streams``     connections, and the Watch and Write streams of a server
``scenarios``   the agents, their load, the faults, and what is measured
``rules``       switches off one rule of failover
"""
