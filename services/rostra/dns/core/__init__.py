"""Builds DNS responses from the views of the catalog, without I/O.

``core``             turns a message into a response, with a cache; configured by ``settings``
``wire``             parses the question
``answers``          selects the handler for a name; ``names`` parses the name, ``answer`` has the input and output types
``infrastructure``   handles names of the zone itself
``node_answers``     handles nodes and addresses
``service_answers``  handles services
``query_answers``    handles prepared queries; ``query_results`` has their results
``common_answers``   helpers that the handlers share
``view_reader``      reads the views, and records what a cached response depends on
``zone``             the records of nodes and instances; ``records`` packs them, ``choices`` shuffles them
``message``          fits the answer into a message of limited size
``explanations``     explains whether answers contain each instance of a service
"""
