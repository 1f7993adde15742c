"""What becomes of the tokens of this node's registrations.

``gone``  names the services whose token no longer exists
"""
