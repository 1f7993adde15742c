"""Plain reads: the catalog selects records by rights and conditions, and its caller translates them (docs/architecture.md, "A read").

``small``  a key, a short list of keys, a small service or a node, in one call
"""
