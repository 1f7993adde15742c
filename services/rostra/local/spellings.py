"""Maps entries of the catalog to registered IDs. The catalog ignores the case of IDs, the agent does not, as in Consul."""


def catalog_key(key: str) -> str:
    """Returns the catalog's form of a key (``node_service_key``, ``node_check_key``), which is equal for IDs that differ only in case."""
    return key.lower()


class Spellings:
    """The registered IDs for each entry of the catalog. Nearly always there is one."""

    def __init__(self) -> None:
        self._ids: dict[str, tuple[str, ...]] = {}

    def copy(self) -> Spellings:
        other = Spellings()
        other._ids = dict(self._ids)
        return other

    def latest_first(self, key: str) -> tuple[str, ...]:
        """Returns the IDs for the entry ``key``, the one registered last first."""
        return self._ids.get(catalog_key(key), ())

    def add(self, key: str, name: str) -> None:
        """Records a registration, or a repeated one, of the ID ``name``, whose key is ``key``."""
        folded = catalog_key(key)
        self._ids[folded] = (name, *(each for each in self._ids.get(folded, ()) if each != name))

    def remove(self, key: str, name: str) -> None:
        folded = catalog_key(key)
        others = tuple(each for each in self._ids.pop(folded) if each != name)
        if others:
            self._ids[folded] = others
