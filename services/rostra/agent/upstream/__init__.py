"""How a process finds and asks servers.

``members``          addresses of the servers, from gossip or consensus
``datacenters``      names and views of other datacenters
``any_catalog``      single requests to the first catalog that answers; with ``in_turn``, which asks one server after the other
``current_catalog``  requests to the catalog of the views, for ``keys``, ``transactions``, ``acl``, ``queries``, ``console`` and
                     ``snapshots``
``server_channel``   a channel to the server of the views, through which a client agent forwards calls
``judge``            asks the catalog before an operation that goes through gossip
"""
