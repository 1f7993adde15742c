"""Keys and transactions for clients.

``shared_reads``  keys and short lists for several clients at once
``versions``      a page of the history of keys
``servicer``      KeyValueService
"""
