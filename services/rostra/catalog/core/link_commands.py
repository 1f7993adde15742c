"""Applies the commands that change links: this cluster's credentials for reading other clusters.

This is part of the state machine, so it must be deterministic (see ``state``). ``moment`` is the index and time of the log entry.
"""

from msgspec.structs import replace

from rostra.catalog.store.moment import Moment
from rostra.catalog.store.store import Store
from rostra.common.model.links import SetLink
from rostra.errors import Conflict


def set_link(store: Store, moment: Moment, command: SetLink) -> None:
    """Creates or replaces a link. The index check prevents a late update from undoing a removal or a replacement."""
    link = command.link
    old = store.access.links.get(link.name)
    if (old.modify_index if old is not None else 0) != command.replaced_index:
        raise Conflict(f"the link {link.name} was changed by another request")
    created = old.create_index if old is not None and old.id == link.id else moment.index
    store.access.links.set(link.name, replace(link, create_index=created, modify_index=moment.index))


def remove_link(store: Store, name: str) -> None:
    """Removes a link. An unknown name is ignored."""
    if name in store.access.links:
        store.access.links.set(name, None)


def keep_links(restored: Store, current: Store, *, is_recovery: bool) -> None:
    """Copies the current links into a restored store. The backup's own links are kept only in the recovery of a lost cluster."""
    links = restored.access.links
    if not is_recovery:
        for link in list(links):
            links.set(link.name, None)
    for link in current.access.links:
        links.set(link.name, link)
