"""Keys and transactions for clients.

``servicer``  KeyValueService
"""
