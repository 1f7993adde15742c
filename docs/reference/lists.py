"""The selectors of filters, the verbs of transactions and the kinds of trouble. A new verb fails here until it has a row."""

from collections.abc import Iterator

from docs.reference.markup import Page, cell, code, table
from rostra.common.filters import CHECK, MEMBER, SERVICE, Schema, schemas_of
from rostra.common.filters.access import ACCESS
from rostra.common.filters.selectors import FieldKind
from rostra.common.model.access import AccessKind
from rostra.common.model.keys import CatalogVerb, KeyVerb
from rostra.common.model.troubles import KINDS

_CATALOG = schemas_of("dc1")
RECORDS = {
    "Instances with health": (_CATALOG.instance, ["health/service/{service}", "internal/ui/services"]),
    "Nodes": (_CATALOG.node, ["catalog/nodes"]),
    "Services": (SERVICE, ["agent/services", "catalog/node/{node}", "catalog/node-services/{node}"]),
    "Checks": (CHECK, ["agent/checks", "health/checks/{service}", "health/node/{node}", "health/state/{state}"]),
    "Instances in the catalog": (_CATALOG.catalog_service, ["catalog/service/{service}", "catalog/services"]),
    "Members": (MEMBER, ["agent/members"]),
    "Tokens": (ACCESS[AccessKind.TOKEN], ["acl/tokens"]),
    "Policies": (ACCESS[AccessKind.POLICY], ["acl/policies"]),
    "Roles": (ACCESS[AccessKind.ROLE], ["acl/roles"]),
    "Auth methods": (ACCESS[AccessKind.AUTH_METHOD], ["acl/auth-methods"]),
    "Binding rules": (ACCESS[AccessKind.BINDING_RULE], ["acl/binding-rules"]),
}
"""By heading: the fields of a record, and the routes below ``/v1`` that filter it."""

KEY_VERBS = {
    KeyVerb.SET: ("`Value`, `Flags`", "writes the key", ""),
    KeyVerb.CAS: ("`Value`, `Flags`, `Index`", "writes the key", "its `ModifyIndex` is not `Index`. That of a missing key is 0"),
    KeyVerb.LOCK: (
        "`Value`, `Flags`, `Session`",
        "writes and locks the key",
        "the session is unknown, another one holds the lock, or a lock delay lasts",
    ),
    KeyVerb.UNLOCK: ("`Value`, `Flags`, `Session`", "writes and unlocks the key", "the session does not hold the lock"),
    KeyVerb.GET: ("", "returns the key", "it is missing"),
    KeyVerb.GET_OR_EMPTY: ("", "returns the key, or an empty one", ""),
    KeyVerb.GET_TREE: ("", "returns all keys that begin with `Key`", ""),
    KeyVerb.CHECK_INDEX: ("`Index`", "only checks", "the key is missing, or its `ModifyIndex` is not `Index`"),
    KeyVerb.CHECK_SESSION: ("`Session`", "only checks", "the session does not hold the lock"),
    KeyVerb.CHECK_NOT_EXISTS: ("", "only checks", "the key exists"),
    KeyVerb.DELETE: ("", "deletes the key", ""),
    KeyVerb.DELETE_TREE: ("", "deletes all keys that begin with `Key`; with an empty one, every key", ""),
    KeyVerb.DELETE_CAS: ("`Index`", "deletes the key", "it exists, and its `ModifyIndex` is not `Index`"),
}
CATALOG_VERBS = {
    CatalogVerb.SET: ("registers the record", "a record that it belongs to is missing"),
    CatalogVerb.CAS: ("registers the record", "`set` would, or the stored `ModifyIndex` differs. That of a missing record is 0"),
    CatalogVerb.GET: ("returns the record", "it is missing"),
    CatalogVerb.DELETE: ("deregisters the record, with all that belongs to it", ""),
    CatalogVerb.DELETE_CAS: ("the same", "it exists, and its `ModifyIndex` differs"),
}


def key_verbs() -> Page:
    yield table(("verb", "fields besides `Key`", "effect", "fails if"), [(code(verb.value), *KEY_VERBS[verb]) for verb in KeyVerb])


def catalog_verbs() -> Page:
    yield table(("verb", "effect", "fails if"), [(code(verb.value), *CATALOG_VERBS[verb]) for verb in CatalogVerb])


def troubles() -> Page:
    rows = [
        (code(name), f"{code(kind.subject)}, {'critical' if kind.is_critical else 'warning'}", cell(kind.text), cell(kind.advice))
        for name, kind in sorted(KINDS.items())
    ]
    yield table(("kind", "subject and state", "message", "what to do"), rows)


def selectors() -> Page:
    for title, (schema, paths) in RECORDS.items():
        yield f"### {title}"
        yield ", ".join(code(f"/v1/{path}") for path in paths)
        rows = []
        for kind in FieldKind:
            if names := sorted(name for name, found in _selectors(schema) if found is kind):
                rows.append(("boolean" if kind is FieldKind.TRUTH else kind.value, " ".join(map(code, names))))
        yield table(("type", "selectors"), rows)


def _selectors(schema: Schema, prefix: str = "") -> Iterator[tuple[str, FieldKind]]:
    """Yields each selector that some operator accepts, with its type."""
    for name, field in schema.fields.items():
        path = prefix + name
        if field.kind is not FieldKind.RECORD:
            yield path, field.kind
        if field.kind is FieldKind.MAP:
            path += ".KEY"
            if field.inner is None:
                yield path, field.items
        if field.inner is not None:
            yield from _selectors(field.inner, f"{path}.")
