"""memberlist's layer of gossip: SWIM with Lifeguard. Pure.

``membership``     the state of each member: alive, suspect, dead, left
``probe``          failure detector: direct and indirect probes
``udp_evidence``   tells blocked UDP from late responses
``namesakes``      whether a claim to a name comes from a second process
``suspicion``      timeout of a suspicion
``awareness``      local health
``admission``      rules for which members a pool accepts
``coordinates``    Vivaldi network coordinates
``broadcasts``     queue of messages that are piggybacked on packets
``dissemination``  packs messages and broadcasts into datagrams
``timing``         all intervals, timeouts and counts, as profiles
"""
