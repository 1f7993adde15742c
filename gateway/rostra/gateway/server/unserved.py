"""The responses for the endpoints of Consul's free edition that rostra lacks. They are never 404, which clients read as a missing key.

The endpoints of Consul Enterprise do not belong here: clients such as consul-esm recognise the free edition by their 404.
"""

from typing import Final

from rostra.gateway.http.response import HttpResponse, text_response

UNSERVED: Final = {
    "/v1/config": "configuration entries",
    "/v1/connect": "the service mesh",
    "/v1/discovery-chain": "the service mesh",
    "/v1/agent/connect": "the service mesh",
    "/v1/catalog/connect": "the service mesh",
    "/v1/catalog/gateway-services": "the service mesh",
    "/v1/health/connect": "the service mesh",
    "/v1/health/ingress": "the service mesh",
    "/v1/exported-services": "cluster peering",
    "/v1/imported-services": "cluster peering",
    "/v1/peering": "cluster peering",
    "/v1/peerings": "cluster peering",
    "/v1/internal/service-virtual-ip": "the service mesh",
    "/v1/internal": "Consul's internal UI API",
    "/v1/agent/metrics/certificates": "this certificate summary (expiry times are in /v1/agent/metrics)",
    "/v1/agent/metrics/stream": "metrics streaming",
    "/v1/operator/feature": "feature gates",
    "/v1/operator/features": "feature gates",
    "/debug/pprof": "Go's runtime profiles",
}
"""The missing feature for each path. An entry also covers the paths below it, unless they have a route."""

ACL_PATHS: Final = ("/v1/acl", "/v1/internal/acl", "/v1/agent/token")
LEGACY: Final = frozenset({"create", "update", "destroy", "info", "clone", "list", "rules"})
"""The endpoints below ``/v1/acl`` for the tokens of Consul before 1.4. Consul has removed them."""


def unserved_response(path: str, *, has_access_control: bool) -> HttpResponse | None:
    """Returns the response for a path without a route, or None if Consul's free edition does not have the path either."""
    if not has_access_control and any(path == each or path.startswith(f"{each}/") for each in ACL_PATHS):
        return text_response(401, "ACL support disabled")
    parts = path.split("/")
    if path.startswith("/v1/acl/") and parts[3] in LEGACY:
        # The rest of the path is a secret.
        return text_response(
            410, f"/v1/acl/{parts[3]} is part of the legacy ACL system (before Consul 1.4): use /v1/acl/token and /v1/acl/policy"
        )
    for length in (5, 4, 3):
        feature = UNSERVED.get("/".join(parts[:length]))
        if feature is not None:
            return text_response(501, f"{path} is not served: rostra does not support {feature}; see docs/reference/differences.md")
    return None
