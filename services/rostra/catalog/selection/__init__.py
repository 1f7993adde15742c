"""Plain reads: the catalog selects records by permissions and conditions, and its caller translates them (docs/architecture.md, "A read").

``small``  a key, a short list of keys, a small service or a node, in one call
``large``  lists of any length, in pages. ``selector`` takes them from the tables, ``sieve`` has the rules, ``pages`` their size and order
"""
