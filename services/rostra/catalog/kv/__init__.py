"""Serves keys and transactions to clients.

``servicer``   KeyValueService
``versions``   builds a page of the key history
``key_names``  rejects or logs new key names with a ``..`` segment
"""
