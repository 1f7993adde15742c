"""The filters of user events. They decide which agents keep an event.

Like Consul's, they match anywhere in the text. Unlike Consul's, they ignore case, and the service filter matches the ID or the name of a
service. Consul's matches only the ID, although its help says "name".
"""

from collections.abc import Iterable, Iterator

from rostra.common.model.catalog import Service
from rostra.common.model.events import Event, is_event_id
from rostra.common.text.patterns import PatternError, compile_pattern
from rostra.errors import BadRequest


def check_event(event: Event) -> None:
    """Raises ``BadRequest`` if the event cannot be sent. The texts about filters are Consul's."""
    if not event.name:
        raise BadRequest("Missing name", field="name")
    if not is_event_id(event.id):
        raise BadRequest("id: expected a UUID", field="id")
    if event.tag_filter and not event.service_filter:
        raise BadRequest("Cannot provide tag filter without service filter", field="tag_filter")
    for name, pattern in (("node", event.node_filter), ("service", event.service_filter), ("tag", event.tag_filter)):
        try:
            compile_pattern(pattern, ignore_case=True)
        except PatternError as error:
            reason = str(error).removesuffix(" in the pattern")
            raise BadRequest(f"Invalid {name} filter: error parsing regexp: {reason}: `{pattern}`", field=f"{name}_filter") from None


def matches(event: Event, node: str, services: Iterable[Service]) -> Iterator[bool]:
    """Yields booleans, of which at least one is true if an agent on ``node`` with these services keeps the event. Raises ``PatternError``.

    Each value takes one comparison, so that the caller can let other tasks run in between. An untrusted expression may take milliseconds
    for each.
    """
    if not _matches(event.node_filter, node):
        return
    yield not event.service_filter
    for service in services:
        is_named = _matches(event.service_filter, service.id)
        yield False
        if is_named or _matches(event.service_filter, service.name):
            yield not event.tag_filter
            yield from (_matches(event.tag_filter, tag) for tag in service.tags)


def _matches(pattern: str, text: str) -> bool:
    return not pattern or compile_pattern(pattern, ignore_case=True).is_found_in(text)
