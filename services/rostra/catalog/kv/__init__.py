"""Keys and transactions for clients.

``versions``  a page of the history of keys
``key_names`` refuses or logs new names with a ``..`` segment
``servicer``  KeyValueService
"""
