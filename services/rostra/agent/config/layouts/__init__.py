"""Rules for processes that run apart from gossip.

``dev_node``  the defaults of a single service with ``-dev``
``node_key``  a secure server on several hosts
"""
