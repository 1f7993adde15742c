"""The web console.

One HTML page for every path below ``ui_config.content_path``, and the files that it loads:

``pages``        answers the requests of browsers, and has the headers of the page
``shell``        the HTML page
``first``        which list a page asks for first
``assets``       the files for the content of ``static``: scripts, a stylesheet and images
``modules``      joins the ES modules there into few scripts

``/v1/console``, which its pages, ``rostra status``, ``rostra explain`` and ``rostra changes`` read:

``endpoints``    the endpoints
``parameters``   from a request to the messages that the servers take
``lists``        asks the servers and the dns role
``dns``          whether this node's DNS really answers
``messages``     from the servers' answers to the fields of the JSON
``hidden``       what the permissions of a token may hide
``situation``    the lists that also need the leader, gossip or other datacenters
``cluster``      how the servers are, in words
``roles``        the roles of each server, as other nodes know them
``role_reports`` queries the servers for their roles
``certificates`` the certificates that end soon
``status``       asks for the facts of ``rostra status``
``verdicts``     judges them, and says what to do
``backups``      judges whether the newest backup would bring the cluster back
``troubles``     judges what the processes and the other nodes report of themselves
``split_servers`` judges the disk of a log in another directory, and names agents that are too old for a split server
``runners``      judges whether external nodes have a runner
``places``       the coordinates of all nodes
``watch``        a list as a stream of events
``differences``  what changed between two responses
``events``       the form of the stream
"""
