"""Serves keys and transactions to clients.

``servicer``   KeyValueService
``versions``   builds a page of the key history
``key_names``  rejects key names that could be mistaken for another key
"""
