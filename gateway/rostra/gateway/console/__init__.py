"""The web console, and the API behind it.

These modules serve one HTML page for every path below ``ui_config.content_path``, and the files that it loads:

``pages``          handles the requests of browsers, and sets the page's headers
``shell``          the HTML page
``initial_data``   chooses the data that is embedded in a page
``assets``         builds the served files from ``static``: scripts, a stylesheet and images
``modules``        bundles the ES modules there into a few scripts

These serve ``/v1/console``, which the pages, ``rostra status``, ``rostra explain`` and ``rostra changes`` read. A *verdict* is one item of
``rostra status``: a state, a description, and advice.

``endpoints``      the endpoints
``parameters``     converts query parameters to requests for the servers
``lists``          fetches lists from the servers and the dns role
``dns``            checks whether this node's DNS really resolves a name
``messages``       converts the servers' responses to JSON fields
``hidden``         determines what a token's permissions may hide
``cluster_lists``  the lists that also need the leader, gossip or other datacenters
``cluster``        describes the health of the servers in words
``roles``          the roles of each server, as far as other nodes know them
``role_reports``   queries the servers for their roles
``certificates``   the certificates that expire soon
``status``         collects the facts for ``rostra status``
``verdicts``       turns these facts into verdicts
``backups``        the verdict on whether the newest backup could restore the cluster
``troubles``       the verdicts on problems that processes and other nodes report about themselves
``own_node``       the verdicts on what the leader has concluded about this node
``split_servers``  the verdict on the disks of a server that runs as several processes
``versions``       the verdict on peers that are too old
``runners``        the verdict on whether any agent runs the checks of external nodes
``node_map``       the coordinates of all nodes, for the map
``watch``          streams a list as server-sent events
``differences``    computes what changed between two responses
``events``         encodes and compresses such streams
"""
