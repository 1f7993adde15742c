"""The fields of a verified login identity that the selector of a binding rule can use
(https://developer.hashicorp.com/consul/docs/security/acl/auth-methods#binding-rules).

The keys of ``value`` and ``list`` are not checked against the auth method, as in Consul. A value that is absent equals no text, not even
the empty one, and matches no regular expression (in Consul 1.8.7 it matches all).
"""

from collections.abc import Iterator, Mapping
from operator import itemgetter
from typing import Any, Final

from rostra.common.filters.selectors import Field, FieldKind, Getter, Schema, UnknownValue

type Identity = Mapping[str, Mapping[str, Any]]
"""``{"value": {"user": "bob"}, "list": {"groups": ("ops",)}}``, or for Kubernetes ``{"serviceaccount": {"name": …, "namespace": …,
"uid": …}}``."""


class MappedClaims(Mapping[str, Any]):
    """Token claims, by the names that binding rules use. ``unknown`` has the reason for each claim that cannot be read. Such a claim is
    neither present nor absent: any lookup that depends on it raises ``UnknownValue``."""

    def __init__(self, known: Mapping[str, Any], unknown: Mapping[str, str]) -> None:
        self._known = known
        self.unknown = unknown

    def __getitem__(self, name: str) -> Any:
        if name in self.unknown:
            raise UnknownValue(self.unknown[name])
        return self._known[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._known)

    def __len__(self) -> int:
        if self.unknown and not self._known:
            raise UnknownValue(next(iter(self.unknown.values())))
        return len(self._known)


def _part(name: str) -> Getter:
    def get(identity: Identity) -> Mapping[str, Any]:
        if name not in identity:
            raise UnknownValue(f'this type of auth method has no "{name}"')
        return identity[name]

    return get


_ACCOUNT: Final = Schema({name: Field(FieldKind.TEXT, itemgetter(name)) for name in ("namespace", "name", "uid")})
_JWT: Final = {
    "value": Field(FieldKind.MAP, _part("value")),
    "list": Field(FieldKind.MAP, _part("list"), items=FieldKind.TEXTS),
}
_KUBERNETES: Final = {"serviceaccount": Field(FieldKind.RECORD, _part("serviceaccount"), _ACCOUNT)}

LOGIN_BY_TYPE: Final = {
    kind: Schema(fields, has_unknowns=True) for kind, fields in (("jwt", _JWT), ("oidc", _JWT), ("kubernetes", _KUBERNETES))
}
"""The fields that a new rule may select, by the type of its auth method."""
LOGIN: Final = Schema(_JWT | _KUBERNETES, has_unknowns=True)
"""The fields of any ``Identity``. A stored rule can select those of another type of auth method."""
