"""Keys, sessions and transactions.

``keys``              the endpoints of ``/v1/kv``; ``key_requests`` goes from a request to an operation on a key
``key_lists``         lists of keys, from the catalog and in parts
``watched``           keys and sessions from views, for blocking queries; with their ``key_lookups``
``sessions``          the endpoints of ``/v1/session``
``session_requests``  from a body to a session; ``session_records`` is the JSON of sessions
``transactions``      ``/v1/txn``; ``transaction_requests`` goes from a body to a transaction
"""

from rostra.gateway.api.base.route import Route
from rostra.gateway.api.base.subject import Context
from rostra.gateway.api.discovery.all_datacenters import AllDatacenters
from rostra.gateway.api.kv.keys import KeyEndpoints
from rostra.gateway.api.kv.sessions import SessionEndpoints
from rostra.gateway.api.kv.transactions import TransactionEndpoint


def routes(context: Context, catalog: AllDatacenters) -> list[Route]:
    return [*KeyEndpoints(context, catalog).routes(), *SessionEndpoints(context).routes(catalog), *TransactionEndpoint(context).routes()]
