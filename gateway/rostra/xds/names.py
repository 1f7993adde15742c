"""Parses the name that an application dials: ``xds:///NAME``.

A name is the part of a DNS name before ``.service``, or the whole DNS name, so that one name works for DNS, xDS and certificates. gRPC
strips a query (``?tag=v1``), so a tag can only be a prefix.
"""

from typing import Final

from rostra.dns.core.names import ServiceName, read_form
from rostra.dns.core.wire import split_name

MAX_LENGTH: Final = 1024
"""Maximum length of a name. DNS names have at most 253 characters, but services may have longer ones."""


class Names:
    """The names of one datacenter. ``domains`` are those of DNS."""

    def __init__(self, datacenter: str, domains: tuple[str, ...]) -> None:
        self._datacenter = datacenter
        self._domains = tuple(split_name(domain.lower()) for domain in domains if domain)

    def find(self, name: str) -> ServiceName | None:
        """Returns the service and tag that a name means, whether or not they exist. Returns None if the name is invalid, for example
        because it has a port; ports come from the catalog."""
        labels = split_name(name.lower())
        if not labels or b"" in labels or ":" in name or len(name) > MAX_LENGTH:
            return None
        for domain in self._domains:
            if labels[-len(domain) :] == domain:
                form = read_form(labels[: -len(domain)], self._datacenter)
                if isinstance(form, ServiceName) and not form.port:
                    return form
        form = read_form((*labels, b"service"), self._datacenter)
        return form if isinstance(form, ServiceName) and not form.port else None
