"""Keys and transactions for clients.

``versions``  a page of the history of keys
``servicer``  KeyValueService
"""
