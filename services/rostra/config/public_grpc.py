"""Restricts the public gRPC port to be no more open than the HTTP API, unless it has its own address
(docs/design/channels.md#the-default-grpc-port).

Consul's gRPC port serves Envoy, but not the whole API. So a file that was written for Consul restricts only HTTP.

``Merged`` holds the merged settings by path: ``given`` has the paths that a file, variable or flag has set, and ``derive`` sets a computed
value. ``Diagnostics`` collects warnings, and *problems*, which prevent the start.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from rostra.common.net.listening import ALL_IPV4, ALL_IPV6, UNIX, implies_ipv6
from rostra.config.addresses.machine import is_unspecified
from rostra.config.key import Value
from rostra.config.merged import Merged
from rostra.config.raw_values import Diagnostics

ORIGIN: Final = "follows the HTTP API"
ADVICE: Final = "to serve gRPC more widely than HTTP, set addresses.grpc"
REQUEST_RULES: Final = ("http_config.allow_write_http_from", "http_config.block_endpoints")


def resolve_public_grpc(merged: Merged, diagnostics: Diagnostics) -> dict[str, Value]:
    """Narrows the addresses and TLS of the port, or closes it. Returns the values of ``Settings.public_grpc``. Must run after
    ``resolve_tls``."""
    values, has_gateway = merged.values, "gateway" in merged.values["roles"]
    follows = has_gateway and "addresses.grpc" not in merged.given and values["ports.grpc"] > 0
    effects, refuses_ipv4 = _restrict_like_http(merged) if follows and not diagnostics.problems else ([], False)
    note = ""
    if effects:
        note = f"the gRPC port inherits the restrictions of the HTTP API: it {', and '.join(effects)}; {ADVICE}"
        diagnostics.warn("addresses.grpc", note)
    if has_gateway and values["ports.grpc"] > 0 and (rules := [path for path in REQUEST_RULES if values[path]]):
        diagnostics.note(f"The gRPC port enforces {' and '.join(rules)} too.")
    return {"public_grpc.refuses_ipv4": refuses_ipv4, "public_grpc.note": note}


def _restrict_like_http(merged: Merged) -> tuple[list[str], bool]:
    """Applies the HTTP API's restrictions to the port. Returns a description of each change, and whether the port must refuse IPv4."""
    values = merged.values
    plain, secure = _listeners(merged, "http"), _listeners(merged, "https")
    if not plain and not secure:
        return _close(merged, "neither HTTP nor HTTPS listens on a TCP port")
    needs_tls_1_3 = values["tls.https.tls_min_version"] == "tlsv1_3"
    if not plain and needs_tls_1_3:
        return _close(merged, "HTTPS requires TLS 1.3")
    has_other_suites = values["tls.https.tls_cipher_suites"] not in ("", values["tls.grpc.tls_cipher_suites"])
    if not plain and has_other_suites:
        return _close(merged, "HTTPS uses different cipher suites")
    effects = []
    if not plain and not _is_as_strict_as_https(merged):
        _take_tls_of_https(merged)
        effects.append(f"uses the TLS settings of HTTPS{' with client certificates' if values['tls.grpc.verify_incoming'] else ''}")
    permitted = (*plain, *(secure if _is_as_strict_as_https(merged) and not needs_tls_1_3 and not has_other_suites else ()))
    addresses = _narrowed(values["addresses.grpc"], permitted)
    if not addresses:
        return _close(merged, "the HTTP API does not listen on any address in client_addr")
    if implies_ipv6(addresses) and ALL_IPV6 not in permitted:
        addresses += tuple(dict.fromkeys(address for address in permitted if ":" in address))  # only these, not all of IPv6
    if set(addresses) != set(values["addresses.grpc"]):
        merged.derive("addresses.grpc", addresses, ORIGIN)
        effects.append(f"listens only on {' '.join(addresses)}")
    refuses_ipv4 = ALL_IPV6 in addresses and ALL_IPV4 not in permitted
    if refuses_ipv4:
        effects.append("rejects IPv4 requests from other machines")
    return effects, refuses_ipv4


def _close(merged: Merged, reason: str) -> tuple[list[str], bool]:
    merged.derive("ports.grpc", -1, ORIGIN)
    return [f"is disabled, because {reason}"], False


def _listeners(merged: Merged, name: str) -> tuple[str, ...]:
    """Returns the IP addresses of HTTP or HTTPS. Unix sockets are left out: they justify no TCP port, to which every user of the machine
    could connect."""
    addresses = merged.values[f"addresses.{name}"] if merged.values[f"ports.{name}"] > 0 else ()
    return tuple(str(ip_address(address)) for address in addresses if not address.startswith(UNIX))


def _is_as_strict_as_https(merged: Merged) -> bool:
    """Whether the port has TLS, and admits no client that HTTPS refuses."""
    values = merged.values
    if not values["tls.grpc.cert_file"]:
        return False
    same = all(values[f"tls.grpc.{name}"] == values[f"tls.https.{name}"] for name in ("verify_incoming", "ca_file", "ca_path"))
    return same or not values["tls.https.verify_incoming"]


def _take_tls_of_https(merged: Merged) -> None:
    """Copies the TLS settings of HTTPS to the port. A certificate from ``tls.defaults`` is kept, because the applications that use the port
    trust it."""
    own = () if merged.values["tls.grpc.cert_file"] else ("cert_file", "key_file", "tls_min_version")
    for name in (*own, "verify_incoming", "ca_file", "ca_path"):
        merged.derive(f"tls.grpc.{name}", merged.values[f"tls.https.{name}"], ORIGIN)


def _narrowed(client: Sequence[str], permitted: Sequence[str]) -> tuple[str, ...]:
    """Returns the addresses of ``client`` on which the HTTP API listens too, or loopback addresses if there are none.

    The port never moves to another network address, because a firewall may protect only the ports that the operator knows about.
    """
    client = [str(ip_address(address)) for address in client]
    offered = (*client, ALL_IPV4) if ALL_IPV6 in client else client  # unlike HTTP, gRPC takes "::" for both IP versions
    common = [one for one in (*offered, *permitted) if _covers(offered, one) and _covers(permitted, one)]
    if ALL_IPV6 in common and ALL_IPV4 not in client:
        common = [one for one in common if ":" in one]
    common = [one for one in common if one in client or not _covers([other for other in common if other != one], one)]
    return tuple(dict.fromkeys(common or _loopback(permitted) or _loopback(client)))


def _covers(listeners: Sequence[str], address: str) -> bool:
    return any(one == address or (is_unspecified(one) and (":" in one) == (":" in address)) for one in listeners)


def _loopback(addresses: Sequence[str]) -> list[str]:
    return [address for address in addresses if ip_address(address).is_loopback]
