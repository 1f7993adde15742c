"""Rules for processes that run on another host than gossip.

``node_key``  a secure server on several hosts
"""
