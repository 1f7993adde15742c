"""How a process finds servers, and what it asks them for itself. ``rostra.views.servers`` is the way to ask them.

``members``          addresses of the servers, from gossip or consensus
``elections``        asks the servers why there is no leader
``own_catalog``      the catalogs for a server's separate services: its own, and the other servers as a fallback
``datacenters``      names and views of other datacenters
``wan_addresses``    translates the addresses in records of other datacenters
``judge``            asks the catalog before an operation that goes through gossip
"""
