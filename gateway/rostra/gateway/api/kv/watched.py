"""Prepares the reads that are served from views: those of ``/v1/session``, and blocking reads of keys.

https://developer.hashicorp.com/consul/api-docs/session and …/kv
"""

from rostra.common.access.levels import Level, Resource
from rostra.common.model.consistency import Contact
from rostra.common.model.keys import rule_name
from rostra.gateway.api.discovery.catalog import CatalogReads
from rostra.gateway.api.kv import key_lookups
from rostra.gateway.api.kv.key_requests import is_list, key_of, required_key, separator_of, with_clean_key
from rostra.gateway.api.kv.session_requests import required_session_id
from rostra.gateway.http.render import required
from rostra.gateway.http.request import Request
from rostra.gateway.http.response import HttpError
from rostra.gateway.reads.lookup import Lookup
from rostra.gateway.reads.read import Read
from rostra.gateway.reads.reads import contact_headers


def sessions(catalog: CatalogReads, request: Request) -> Read:
    return catalog.prepare(request, catalog.options(request), key_lookups.sessions(), None)


def node_sessions(catalog: CatalogReads, request: Request) -> Read:
    options, name = catalog.options(request), required(request.tail, "node name")
    return catalog.prepare(request, options, key_lookups.node_sessions(name), None)


def session(catalog: CatalogReads, request: Request) -> Read:
    options, session_id = catalog.options(request), required_session_id(request.tail, contact_headers(1, Contact()))
    return catalog.prepare(request, options, key_lookups.session(session_id), None)


def keys(catalog: CatalogReads, request: Request) -> Read:
    """Prepares the read of a key, a prefix, or key names. Serves blocking queries, and repeated reads of one key."""
    options, parameters = catalog.options(request), request.parameters
    if options.index and ("limit" in parameters or "start-after" in parameters):
        raise HttpError(400, '"limit" and "start-after" cannot be used with "index"')
    lookup, clean = _key_lookup(request), with_clean_key(request)
    if not is_list(parameters):  # the views would show a hidden key as a missing one
        caller = request.permissions.caller
        if clean is None or not caller.allows(Resource.KEY, Level.READ, rule_name(key_of(clean))):
            caller.require(Resource.KEY, Level.READ, rule_name(key_of(request)))
    if clean:
        lookup = key_lookups.with_fallback(lookup, _key_lookup(clean))
    return catalog.prepare(request, options, lookup, None)


def _key_lookup(request: Request) -> Lookup:
    parameters = request.parameters
    if "keys" in parameters:
        return key_lookups.key_names(key_of(request), separator_of(parameters))
    if "recurse" in parameters:
        return key_lookups.key_tree(key_of(request))
    return key_lookups.key(required_key(request), is_raw="raw" in parameters)
