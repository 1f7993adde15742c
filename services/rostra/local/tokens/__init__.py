"""Monitors the ACL tokens of this node's registrations.

``gone``  reports the services whose token no longer exists
"""
