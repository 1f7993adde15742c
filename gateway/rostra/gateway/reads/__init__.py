"""Reads from the views: cached responses and blocking queries.

``lookup``      the topics that a response needs, and how it is made from them
``read``        a prepared read
``plain``       the forms of small reads without a view; ``key_values`` is the JSON of keys
``anonymous``   whether a response is incomplete because its request has no token
``hidden``      whether a list of keys or sessions may lack entries for want of permissions
``batches``     reads that share a barrier
``reads``       the response to a read: cached, rendered at once, or in slices
``resultsets``  the current answer to each read, and its index
``slices``      renders slow answers without blocking the loop
``large_lists`` lists that a catalog filters and sends in parts, without a view
``view_warmup`` builds the views of very large lists in the background
``parking``     blocking queries that wait
"""
