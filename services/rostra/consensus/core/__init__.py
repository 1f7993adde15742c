"""Raft, after Ongaro's thesis (2014), without clock, disk and network.

``raft``           every transition of Raft
``model``          values that core, storage and driver exchange
``messages``       the messages of Raft
``timing``         timeouts
``clock``          the time and the date of entries; the comparison of wall clocks
``log``            the core's view of the log
``configuration``  the cluster membership and its history
``retention``      how large the log may grow, and how much of it stays after a snapshot
``progress``       a leader's knowledge of one peer
``pacing``         how long a leader delays messages that no request waits for
``quorum``         calculations with majorities
``lease``          the leader lease
``grants``         read grants: followers serve default reads without contacting the leader
``read_index``     reads that wait for proof of leadership
``ready``          the effects that the driver must perform, and its limits
``events``         events for logs and metrics
"""
