"""Watches: a handler gets the response of an HTTP API endpoint whenever it changes
(https://developer.hashicorp.com/consul/docs/automate/watch). ``rostra watch`` and the ``watches`` of an agent differ only in how they reach
the API and start the handler.

``types``     what can be watched, and the query for it
``follower``  decides which responses the handler gets, and when to query again
``plans``     a watch defined in the configuration, with its handler
"""
