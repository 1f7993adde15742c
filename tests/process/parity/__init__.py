"""The same random calls by gRPC and by HTTP.

A write goes to one agent by gRPC, and to its twin by HTTP. A read goes to the first agent both ways, so even indexes must be equal.

- ``contract``: the public methods and their fields. ``ledger``: which of them a run has covered. ``exclusions``: the others, and why.
- ``pairs``: for each method, a valid request and its HTTP form. ``values``: the variants with zero, unset and oversized fields.
- ``wire``: one call of either protocol. ``json_form``: how fields look in JSON.
- ``agents`` starts the ``twins``. ``records``: their initial data.
- ``comparison``: makes a call both ways, and compares. ``results`` and ``errors``: what counts as equal.
- ``differences``: what differs on purpose.
- ``watchers``: blocking calls and watches during random writes. ``scenes``: calls that need a fixed order. ``run``: the order of a run.
"""
