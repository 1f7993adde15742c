"""Rules for processes that run apart from gossip.

``dev_node``  the defaults of a single service with ``-dev``
``shared``    one configuration for all five services
``node_key``  a secure server on several hosts
"""
