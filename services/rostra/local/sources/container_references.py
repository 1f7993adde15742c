"""Decides which Traefik provider a container's reference ``NAME@docker`` should point to. Does no I/O.

A reference names an *item*, a Traefik service or middleware, written like ``http.middlewares.zip``. It becomes ``NAME@consulcatalog`` if a
registered container defines the item. Otherwise it stays as it is, because Traefik may run its Docker provider too.
"""

from collections.abc import Collection, Iterable, Iterator

from msgspec.structs import replace

from rostra.local.sources.container_responses import Container
from rostra.local.sources.container_routes import LABEL, REFERENCE
from rostra.local.sources.feed import Group


def defined_in(tags: Iterable[str]) -> set[str]:
    return {f"{found[1].lower()}.{found[2].lower()}.{found[3]}" for found in map(LABEL.fullmatch, tags) if found}


def defined_by(group: Group) -> set[str]:
    return defined_in(tag for service, _ in group.services if "traefik.enable=false" not in service.tags for tag in service.tags)


def references(key: str, value: str, provider: str) -> Iterator[str]:
    """Yields the items that a label expects from a provider."""
    found = LABEL.fullmatch(key)
    if found and REFERENCE.fullmatch(field := found[4].lower()):
        for name, _, named_provider in (each.strip().partition("@") for each in value.split(",")):
            if named_provider == provider:
                yield f"{found[1].lower()}.{'middlewares' if 'middlewares' in field else 'services'}.{name}"


def needed_by(container: Container, group: Group) -> set[str]:
    """Returns the items of other containers whose references were rewritten from ``@docker`` in the labels to ``@consulcatalog`` in the
    tags."""
    written = {item for key, value in (container.config.labels or {}).items() for item in references(key, value, "docker")}
    if not written:
        return written
    tags = (tag.partition("=") for service, _ in group.services for tag in service.tags)
    return written & {item for key, _, value in tags for item in references(key, value, "consulcatalog")} - defined_by(group)


def restore_docker_references(group: Group, items: Collection[str]) -> Group:
    """Returns the group with the references to these items changed back to ``@docker``, and with a problem that says so."""

    def as_written(tag: str) -> str:
        key, equals, value = tag.partition("=")
        parts = (
            each.replace("@consulcatalog", "@docker") if next(references(key, each, "consulcatalog"), "") in items else each
            for each in value.split(",")
        )
        return key + equals + ",".join(parts)

    problem = f"only Traefik's Docker provider can resolve {', '.join(sorted(items))}: register the container that defines it, or use @file"
    services = [(replace(service, tags=tuple(map(as_written, service.tags))), checks) for service, checks in group.services]
    return Group(group.name, services, "; ".join(filter(None, (problem, group.problem))))
