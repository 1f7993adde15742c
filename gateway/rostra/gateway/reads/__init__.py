"""Serves reads from the views, with cached responses and blocking queries.

``lookup``       the topics that a response needs, and how it is rendered from their views
``read``         a lookup together with the options of one request
``templates``    templates for small reads that need no view; ``key_values`` is the JSON of keys
``anonymous``    whether a response is incomplete because its request has no token
``hidden``       whether a token's permissions may have filtered a list of keys or sessions
``batches``      lets reads that arrive together share one barrier
``reads``        executes a read: from the cache, rendered synchronously, or in time slices
``resultsets``   caches the current response to each read, with its index
``slices``       renders slow responses without blocking the event loop
``large_lists``  lists that the catalog filters and sends in pages, without a view
``view_warmup``  builds the views of very large lists in the background
``parking``      holds blocking queries without a task each
"""
