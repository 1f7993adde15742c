"""Verifies Kubernetes service account tokens for the auth method ``kubernetes``, with the API server's TokenReview.

See https://kubernetes.io/docs/reference/kubernetes-api/authentication-resources/token-review-v1/.
"""

import re
from collections.abc import Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote

import jwt
from cryptography import x509
from msgspec import DecodeError, json

from rostra.catalog.acl.logins.addresses import check_url
from rostra.catalog.acl.logins.fetch import FetchedPage, fetch
from rostra.catalog.acl.logins.settings import KubernetesSettings, read_kubernetes_settings
from rostra.catalog.acl.logins.web_tokens import key_id_of
from rostra.common.filters.logins import Identity
from rostra.common.listener.failed_logins import FailureLimit
from rostra.errors import BadRequest, PermissionDenied, Unavailable

FAILURE_BURST: Final = 200
FAILURES_PER_S: Final = 50.0
"""The rate limit for failed reviews per auth method, across all addresses, after a burst of ``FAILURE_BURST``."""
MAX_REASON: Final = 500
"""The most characters of an API server's message that are passed on."""


class KubernetesVerifier:
    """Verifies the tokens for one auth method by sending them to the API server."""

    _USER: Final = re.compile(r"system:serviceaccount:([^:]+):([^:]+)")
    _NAME: Final = "consul.hashicorp.com/service-name"
    """An annotation that replaces the name of a service account."""

    def __init__(self, config: Mapping[str, Any]) -> None:
        self._settings: KubernetesSettings = read_kubernetes_settings(config)
        try:
            x509.load_pem_x509_certificates(self._settings.authorities.encode())
        except ValueError:
            problem = "error parsing kubernetes ca cert: data does not contain any valid RSA or ECDSA certificates"
            raise BadRequest(f"Invalid Auth Method: {problem}", field="Config.CACert") from None
        try:
            jwt.get_unverified_header(self._settings.token)
        except (jwt.InvalidTokenError, UnicodeError, RecursionError) as error:
            problem = f"Config.ServiceAccountJWT is not a valid JWT: {error}"
            raise BadRequest(f"Invalid Auth Method: {problem}", field="Config.ServiceAccountJWT") from None
        self._failures = FailureLimit(FAILURE_BURST, FAILURES_PER_S, "too many failed logins through this auth method")

    async def prepare(self) -> Sequence[str]:
        """Does nothing, as in Consul, because the API server may start later."""
        return ()

    async def verify(self, token: str) -> Identity:
        try:
            key_id_of(token)
        except PermissionDenied as error:
            raise PermissionDenied(f"failed to parse and validate JWT: {error}") from None
        async with self._failures.attempt("", token):
            return await self._identify(token)

    async def _identify(self, token: str) -> Identity:
        user = await self._review(token)
        found = self._USER.fullmatch(str(user.get("username")))
        if found is None:
            raise PermissionDenied("lookup failed: unexpected username format")
        namespace, name = found[1], found[2]
        page = await self._request(f"/api/v1/namespaces/{quote(namespace, safe='')}/serviceaccounts/{quote(name, safe='')}")
        if page.status == HTTPStatus.NOT_FOUND:
            raise PermissionDenied(f"annotation lookup failed: service account {namespace}/{name} does not exist")
        annotations = _object(_object(self._content(page, token), "metadata"), "annotations")
        return {
            "serviceaccount": {"namespace": namespace, "name": str(annotations.get(self._NAME) or name), "uid": str(user.get("uid") or "")}
        }

    async def _review(self, token: str) -> Mapping[str, Any]:
        """Returns the user that the token belongs to."""
        review = {"kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "spec": {"token": token}}
        page = await self._request("/apis/authentication.k8s.io/v1/tokenreviews", json.encode(review))
        status = _object(self._content(page, token), "status")
        if status.get("error"):
            raise PermissionDenied(f"lookup failed: {self._sanitized(status['error'], token)}")
        if status.get("authenticated") is not True:
            raise PermissionDenied("lookup failed: service account jwt not valid")
        return _object(status, "user")

    async def _request(self, path: str, body: bytes | None = None) -> FetchedPage:
        settings = self._settings
        return await fetch(check_url(settings.host + path), settings.authorities, token=settings.token, body=body)

    def _content(self, page: FetchedPage, token: str) -> Mapping[str, Any]:
        try:
            return page.json()
        except Unavailable as error:
            reason = f": {self._sanitized(message, token)}" if (message := _message(page)) else ""
            raise Unavailable(f"the Kubernetes API server did not verify the login: {error}{reason}") from None

    def _sanitized(self, text: object, token: str) -> str:
        """Returns a message of the API server as one short line without credentials, for the client and the log."""
        hidden = str(text).replace(self._settings.token, "<hidden>").replace(token, "<hidden>")
        return " ".join(hidden[:MAX_REASON].split())


def _message(page: FetchedPage) -> str:
    """Returns the reason in a ``Status`` object, such as a permission that the reviewer lacks. Empty for any other response."""
    try:
        status = json.decode(page.body, type=dict[str, Any])
    except DecodeError, UnicodeDecodeError, RecursionError:
        return ""
    return str(status.get("message") or "") if status.get("kind") == "Status" else ""


def _object(holder: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    value = holder.get(name)
    return value if isinstance(value, dict) else {}
