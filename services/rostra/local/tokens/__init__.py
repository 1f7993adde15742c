"""Handles the ACL tokens of this node's registrations.

``gone``      finds the services and heartbeats whose token no longer exists
``replaced``  keeps writing the registrations of a replaced token
``uses``      reports the tokens of this node's instances to the leader
"""
