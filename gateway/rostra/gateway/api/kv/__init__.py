"""Keys, sessions and transactions.

``keys``              the endpoints of ``/v1/kv``; ``key_requests`` parses a request into a key operation
``key_lists``         streams lists of keys from the catalog
``history``           the endpoints of ``/v1/kv-history``, and those that enable history for a prefix
``watched``           reads keys and sessions from views, for blocking queries; ``key_lookups`` renders the responses
``sessions``          the endpoints of ``/v1/session``
``session_requests``  parses a body into a session; ``session_records`` is the JSON of sessions
``transactions``      ``/v1/txn``; ``transaction_requests`` parses a body into a transaction
"""
