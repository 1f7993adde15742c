"""Starts a real provider of OpenID Connect: ``oidc-provider`` from npm, which ``tests/interop/oidc/install`` installs.

Its login page has the fields ``login`` and ``password``, and one button. It takes any password, and asks for no consent.
"""

import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urljoin

import httpx
import pytest

from .ports import free_port

DIRECTORY: Final = Path(os.environ.get("ROSTRA_OIDC_PROVIDER") or Path.home() / ".cache/rostra-oidc")
CLIENT_ID: Final = "rostra"
CLIENT_SECRET: Final = "client secret: 100% +of/the=tests"
USERS: Final[Mapping[str, Mapping[str, Any]]] = {
    "ada": {"email": "ada@example.org", "email_verified": True, "groups": ["ops", "staff"]},
    "bob": {"email": "bob@example.org", "email_verified": True, "groups": ["staff"]},
}
"""The claims of each login name."""
PROGRAM: Final = """
import Provider from "oidc-provider";

const { host, port, client, users, userInfoOnly } = JSON.parse(process.argv[1]);
const provider = new Provider(`http://${host}:${port}`, {
  clients: [client],
  claims: { openid: ["sub"], email: ["email", "email_verified"], groups: ["groups"] },
  conformIdTokenClaims: userInfoOnly,
  cookies: { keys: ["of the tests"] },
  pkce: { required: () => true },
  findAccount: (_, sub) => users[sub] && { accountId: sub, claims: () => ({ sub, ...users[sub] }) },
  async loadExistingGrant({ oidc }) {
    const grant = new oidc.provider.Grant({ clientId: oidc.client.clientId, accountId: oidc.session.accountId });
    grant.addOIDCScope("openid email groups");
    await grant.save();
    return grant;
  },
});
provider.listen(port, host, () => console.log("ready"));
console.info = console.error;
process.stdin.on("end", () => process.exit()).resume();
"""


@dataclass(frozen=True)
class Provider:
    """A provider that runs. ``url`` is its issuer."""

    url: str
    redirect_uris: Sequence[str]
    process: subprocess.Popen[str]

    def config(self, **changes: Any) -> dict[str, Any]:
        """The ``Config`` of an auth method. Its rules can use ``value.email`` and ``list.groups``."""
        return {
            "OIDCDiscoveryURL": self.url,
            "OIDCClientID": CLIENT_ID,
            "OIDCClientSecret": CLIENT_SECRET,
            "AllowedRedirectURIs": list(self.redirect_uris),
            "OIDCScopes": ["email", "groups"],
            "ClaimMappings": {"email": "email"},
            "ListClaimMappings": {"groups": "groups"},
            **changes,
        }

    def log_in(self, auth_url: str, user: str) -> str:
        """Fills in the login page without a browser. Returns the address to which the provider sends the browser."""
        with httpx.Client(trust_env=False, verify=False, timeout=60) as client:
            url = auth_url
            while url.startswith(f"{self.url}/"):
                response = client.get(url)
                if response.status_code == 200:
                    response = client.post(url, data={"prompt": "login", "login": user, "password": "any"})
                assert response.is_redirect, response.text
                url = urljoin(url, response.headers["location"])
        return url


def fill_in(page: Any, user: str) -> None:
    """Fills in the login page in a page of Playwright."""
    page.fill("input[name=login]", user)
    page.fill("input[name=password]", "any")
    page.click("button[type=submit]")


@contextmanager
def running_provider(
    redirect_uris: Sequence[str], users: Mapping[str, Mapping[str, Any]] = USERS, *, host: str = "127.0.0.1", user_info_only: bool = False
) -> Generator[Provider]:
    """Runs the provider until the end of the block, or skips the test. ``user_info_only``: ID tokens lack ``email`` and ``groups``."""
    if not shutil.which("node") or not (DIRECTORY / "node_modules/oidc-provider").is_dir():
        pytest.skip("needs Node.js and oidc-provider: run tests/interop/oidc/install")
    port = free_port(host)
    client = {"client_id": CLIENT_ID, "client_secret": CLIENT_SECRET, "redirect_uris": list(redirect_uris)}
    settings = {"host": host, "port": port, "client": client, "users": users, "userInfoOnly": user_info_only}
    command = ["node", "--input-type=module", "--eval", PROGRAM, json.dumps(settings)]
    with (
        tempfile.TemporaryFile("a+") as log,
        subprocess.Popen(command, cwd=DIRECTORY, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True) as process,
    ):
        try:
            assert process.stdout is not None
            if "ready\n" not in process.stdout:
                log.seek(0)
                raise AssertionError(f"the provider has ended: {log.read()}")
            yield Provider(f"http://{host}:{port}", redirect_uris, process)
        finally:
            process.kill()
