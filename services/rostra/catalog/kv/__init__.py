"""Keys and transactions for clients.

``servicer``   KeyValueService
``near_keys``  single keys for the gateway of the same process
"""
