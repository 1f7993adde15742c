"""The timers that all harnesses share. Later flags override earlier ones, so a test of a timeout passes its own value."""

SOON_S = 60.0
"""The time limit for a start, a stop, a command or a condition. It only ends a hang."""

GOSSIP_KEY = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
"""Servers with ACLs need a key unless they are on loopback."""
STABLE_LEADER = "-hcl=performance { raft_multiplier = 3 }"
"""The default of all test servers: a leader survives a stall of 1.5 s, and an election still ends within the hold time."""
QUICK_ELECTIONS = "-hcl=performance { raft_multiplier = 1 }"
"""For tests of elections and leases. A stall of 0.5 s causes an election, so the test must tolerate one at any time."""
QUICK_PROMOTION = '-hcl=autopilot { server_stabilization_time = "1s" }'
"""Shortens the wait until a new server votes."""
