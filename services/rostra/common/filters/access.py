"""The fields of ACL records that ``?filter=`` can select. Consul ignores the filter on these lists."""

from collections.abc import Mapping
from operator import attrgetter
from typing import Final

from rostra.common.filters.selectors import Field, FieldKind, Schema
from rostra.common.model.access import AccessKind


def _fields(kind: FieldKind, **paths: str) -> dict[str, Field]:
    return {name: Field(kind, attrgetter(path)) for name, path in paths.items()}


def _records(path: str, inner: Schema) -> Field:
    return Field(FieldKind.LIST, attrgetter(path), inner)


_TEXT, _TEXTS, _NUMBER = FieldKind.TEXT, FieldKind.TEXTS, FieldKind.NUMBER
_INDEXES: Final = _fields(_NUMBER, CreateIndex="create_index", ModifyIndex="modify_index")
_DATACENTERS: Final = _fields(_TEXTS, Datacenters="datacenters")
_LINK: Final = Schema(_fields(_TEXT, ID="id", Name="name"))
_IDENTITIES: Final = {
    "Policies": _records("policies", _LINK),
    "ServiceIdentities": _records("service_identities", Schema(_fields(_TEXT, ServiceName="service") | _DATACENTERS)),
    "NodeIdentities": _records("node_identities", Schema(_fields(_TEXT, NodeName="node", Datacenter="datacenter"))),
    "TemplatedPolicies": _records("templated_policies", Schema(_fields(_TEXT, TemplateName="template") | _DATACENTERS)),
}

ACCESS: Final[Mapping[AccessKind, Schema]] = {
    AccessKind.POLICY: Schema(_fields(_TEXT, ID="id", Name="name", Description="description") | _DATACENTERS | _INDEXES),
    AccessKind.ROLE: Schema(_fields(_TEXT, ID="id", Name="name", Description="description") | _IDENTITIES | _INDEXES),
    AccessKind.TOKEN: Schema({
        **_fields(_TEXT, AccessorID="accessor_id", Name="name", Description="description", AuthMethod="auth_method"),
        "Local": Field(FieldKind.TRUTH, attrgetter("is_local")),
        "Roles": _records("roles", _LINK),
        **_IDENTITIES,
        **_INDEXES,
    }),
    AccessKind.AUTH_METHOD: Schema({
        **_fields(_TEXT, Name="name", Type="type", DisplayName="display_name", Description="description", TokenLocality="token_locality"),
        **_fields(_TEXT, TokenNameFormat="token_name_format"),
        **_INDEXES,
    }),
    AccessKind.BINDING_RULE: Schema({
        **_fields(_TEXT, ID="id", AuthMethod="auth_method", BindType="bind_type", BindName="bind_name"),
        **_fields(_TEXT, Selector="selector", Description="description"),
        **_INDEXES,
    }),
}  # fmt: skip
"""The schema of each kind. Secrets and rules cannot be selected."""
