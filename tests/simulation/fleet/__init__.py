"""A fleet of real hubs against three modelled servers, on a virtual clock. ``python -m tests.simulation.fleet --help`` shows how to run it.

``costs``       what each piece of work costs a server, and the queue in which it waits
``cluster``     the servers as Raft sees them: heartbeats, elections, barriers and writes
``streams``     connections, and the Watch and Write streams of a server
``scenarios``   the agents, their load, the faults, and what is measured
``rules``       switches off one rule of failover

One agent in ten holds a watch, and one in twenty reads every second. A rule for large fleets is kept only if a test fails without it. With
5,000 agents, and servers at half their speed:

- A follower or the leader is killed, or hangs: no read fails, and the fleet settles after 19 s.
- The leader hangs, without the queue of new streams: 70 % of the reads fail, and it never settles.
- The same, without make before break: it settles after 36 s. Without the doubling of the timeout, it never does.
- A follower is killed, without the random delay for idle hubs: 9 % fail, and it settles after 24 s.
- All agents start together, with servers at full speed: 16 % fail instead of none if the second attempt always follows after 0.5 s, rather
  than 10 s when no request is waiting.
"""
