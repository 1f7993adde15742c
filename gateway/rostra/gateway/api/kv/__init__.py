"""Keys, sessions and transactions.

``keys``              the endpoints of ``/v1/kv``; ``key_requests`` goes from a request to an operation on a key
``key_lists``         lists of keys, from the catalog and in parts
``history``           the endpoints of ``/v1/kv-history``, and the prefixes that have one
``watched``           keys and sessions from views, for blocking queries; with their ``key_lookups``
``sessions``          the endpoints of ``/v1/session``
``session_requests``  from a body to a session; ``session_records`` is the JSON of sessions
``transactions``      ``/v1/txn``; ``transaction_requests`` goes from a body to a transaction
"""
