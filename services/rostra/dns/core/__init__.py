"""DNS answers from views. Pure.

``core``             message in, response out, with a cache; by the ``settings``
``wire``             parses the question
``answers``          selects the answerer; ``names`` parses the name, ``answer`` has the input and output types
``infrastructure``   answers about the zone itself
``node_answers``     about nodes and addresses
``service_answers``  about services
``query_answers``    about prepared queries; ``found_queries`` has what they find
``common_answers``   what the answerers share
``view_reader``      reads the views, and records what a cached response depends on
``zone``             the records of nodes and instances; ``records`` packs them, ``choices`` draws their order
``message``          fits the answer into a message of limited size
``explanations``     says of each instance of a service whether answers contain it
"""
