"""Each gRPC method with its HTTP counterpart. In the tables, ``t`` is the twins and ``r`` is the gRPC request."""

from typing import Final

from . import acl, admission, agent, catalog, console, keys, operator, queries, sessions

PAIRS: Final = {
    pair.method: pair for module in (acl, admission, agent, catalog, console, keys, operator, queries, sessions) for pair in module.PAIRS
}
