"""How a process finds the servers, and the requests that it makes on its own behalf. ``rostra.views.servers`` sends requests to them.

``members``            the addresses of the servers, from gossip or consensus
``elections``          queries the servers to explain why there is no leader
``own_catalog``        the catalogs for a server's separate services: its own, and the other servers as a fallback
``any_catalog``        calls a catalog from a process that has no views
``datacenters``        the names and views of other datacenters
``wan_addresses``      translates the addresses in records of other datacenters
``gossip_authorizer``  has the catalog authorize an operation that goes through gossip
"""
