"""Resolves the token of a request, and checks its permissions.

``access_control``       resolves a request's token to a caller with permissions
``access_reads``         looks up tokens, policies and roles; pure
``command_permissions``  the permissions that each command needs; pure
``sync_caller``          the caller with which an agent keeps the registrations of a replaced token; pure
``token_watches``        notifies Watch streams of their tokens' permissions
``token_topics``         publishes the same permissions as topics
``dependents``           finds the tokens that a change affects; pure
``agreement``            makes a catalog without access control refuse requests while another server enforces it
"""
