"""Reads that need no view: the catalog selects records by permissions and conditions, and its caller converts them (docs/architecture.md,
"A read").

``small``     reads a key, a short list of keys, a small service or a node, in one call
``large``     reads lists of any length, in pages
``last_lists``  keeps the lists of services that are slow to select
``selector``  takes the records of such a list from the tables
``sieve``     applies permissions, conditions and filters
``pages``     limits the size of pages, and sorts them
"""
