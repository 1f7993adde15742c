"""The web console, and the API behind it.

These modules serve one HTML page for every path below ``ui_config.content_path``, and the files that it loads:

``pages``          handles the requests of browsers, and sets the page's headers
``shell``          the HTML page
``initial_data``   chooses the data that is embedded in a page
``assets``         builds the served files from ``static``: scripts, a stylesheet and images
``modules``        bundles the ES modules there into a few scripts

These serve ``/v1/console``, which the pages, ``rostra status``, ``rostra explain`` and ``rostra changes`` read.

``endpoints``      the endpoints
``parameters``     converts query parameters to requests for the servers
``lists``          fetches lists from the servers and the dns role
``dns``            checks whether this node's DNS really resolves a name
``hidden``         determines what a token's permissions may hide
``cluster_lists``  the lists that also need the leader, gossip or other datacenters
``status``         collects the facts for ``rostra status``
``node_map``       the coordinates of all nodes, for the map
``watch``          streams a list as server-sent events
``differences``    computes what changed between two responses
``events``         encodes and compresses such streams
"""
