"""memberlist's layer of gossip: SWIM with Lifeguard. No module here does I/O.

``membership``      the state of each member: alive, suspect, dead, left
``probe``           failure detector: direct and indirect probes
``udp_evidence``    distinguishes blocked UDP from late responses
``name_conflicts``  detects name conflicts: two running processes with one name
``suspicion``       timeout of a suspicion
``awareness``       local health
``admission``       rules for which members a pool accepts
``coordinates``     Vivaldi network coordinates
``broadcasts``      queue of messages that are piggybacked on packets
``dissemination``   packs messages and broadcasts into datagrams
``timing``          all intervals, timeouts and counts, as profiles
"""
