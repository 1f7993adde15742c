"""Finds the token of a request, and what it permits.

``access_control``  finds who a request acts for; ``access_reads`` resolves tokens, pure
``command_permissions``  the permissions that each command needs, pure
``token_watches``   notifies Watch streams of their tokens' permissions; ``token_topics`` publishes the same as topics
``dependents``      finds the tokens that a change affects, pure
``agreement``       closes a catalog without access control while another server enforces it
"""
