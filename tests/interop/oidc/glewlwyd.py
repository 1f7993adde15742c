"""Starts Debian's Glewlwyd, a provider of OpenID Connect with a login page of its own. ``./install`` unpacks it."""

import sqlite3
import subprocess
import tempfile
from collections.abc import Generator, Mapping, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

import httpx
import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from tests.support.oidc_provider import CLIENT_ID, CLIENT_SECRET, DIRECTORY, USERS, Provider
from tests.support.ports import free_port
from tests.support.waiting import eventually

ROOT: Final = DIRECTORY / "glewlwyd"
PASSWORD: Final = "password"
"""Of every user, and of the administrator in a new database."""
SCOPES: Final = ("openid", "email", "groups")
SETTINGS: Final = """
bind_address = "{host}"
port = {port}
external_url = "http://{host}:{port}"
login_url = "login.html"
api_prefix = "api"
log_mode = "console"
log_level = "WARNING"
cookie_secure = 0
hash_algorithm = "SHA512"
database = {{ type = "sqlite3" path = "database" }}
user_module_path = "{root}/usr/lib/glewlwyd/user"
client_module_path = "{root}/usr/lib/glewlwyd/client"
user_auth_scheme_module_path = "{root}/usr/lib/glewlwyd/scheme"
plugin_module_path = "{root}/usr/lib/glewlwyd/plugin"
static_files_path = "{root}/webapp/"
static_files_mime_types = (
  {{ extension = ".html" mime_type = "text/html" }}, {{ extension = ".js" mime_type = "text/javascript" }},
  {{ extension = ".css" mime_type = "text/css" }}, {{ extension = ".json" mime_type = "application/json" }}
)
"""
USER_PROPERTIES: Final = """
UPDATE g_user_module_instance SET gumi_parameters = json_patch(gumi_parameters, '{"pbkdf2-iterations": 1, "data-format": {
  "groups": {"multiple": true, "read": true, "write": true}, "verified": {"multiple": false, "read": true, "write": true}}}');
"""


class Glewlwyd(Provider):
    """Its users have given their consent."""

    @property
    def origin(self) -> str:
        """The start of the addresses of its pages. The login page gets some 401 and 404 from there, which a browser logs."""
        return self.url.removesuffix("/api/oidc")

    def log_in(self, auth_url: str, user: str) -> str:
        with self.session(user) as client:
            return client.get(f"{auth_url}&g_continue").headers["location"]

    def fill_in(self, page: Any, user: str) -> None:
        """Fills in the login page in a page of Playwright."""
        page.fill("#username", user)
        page.fill("#password", PASSWORD)
        page.click("#loginbut")
        page.get_by_role("button", name="Continue").click()

    @contextmanager
    def session(self, user: str) -> Generator[httpx.Client]:
        with httpx.Client(base_url=f"{self.origin}/api", trust_env=False, verify=False, timeout=60) as client:
            client.post("/auth/", json={"username": user, "password": PASSWORD}).raise_for_status()
            yield client

    def add_client(self, client_id: str, secret: str, ways: Sequence[str] = ("client_secret_basic", "client_secret_post")) -> None:
        client = {"client_id": client_id, "name": client_id, "confidential": True, "client_secret": secret, "scope": []}
        flow = {"redirect_uri": self.redirect_uris, "authorization_type": ["code"], "token_endpoint_auth_method": ways}
        with self.session("admin") as admin:
            admin.post("/client/", json=client | flow).raise_for_status()
            users = [each["username"] for each in admin.get("/user/").json() if each["username"] != "admin"]
        for user in users:
            with self.session(user) as session:
                session.put(f"/auth/grant/{client_id}", json={"scope": " ".join(SCOPES)}).raise_for_status()


@contextmanager
def running_glewlwyd(
    redirect_uris: Sequence[str], users: Mapping[str, Mapping[str, Any]] = USERS, *, host: str = "127.0.0.1"
) -> Generator[Glewlwyd]:
    """Runs the provider until the end of the block, or skips the test."""
    if not ROOT.is_dir():
        pytest.skip("needs Glewlwyd: run tests/interop/oidc/install")
    port = free_port(host)
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "settings").write_text(SETTINGS.format(host=host, port=port, root=ROOT))
        with closing(sqlite3.connect(Path(directory, "database"))) as database:
            tables = (ROOT / "usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text()
            database.executescript(f"PRAGMA synchronous = OFF; {tables} {USER_PROPERTIES}")
        libraries = {"LD_LIBRARY_PATH": ":".join(map(str, ROOT.glob("**/lib/*-linux-gnu")))}
        with subprocess.Popen([ROOT / "usr/bin/glewlwyd", "--config-file=settings"], cwd=directory, env=libraries, text=True) as process:
            try:
                provider = Glewlwyd(f"http://{host}:{port}/api/oidc", redirect_uris, process)
                eventually(lambda: httpx.get(f"{provider.origin}/config", trust_env=False, verify=False), 60, "Glewlwyd answers")
                _set_up(provider, users)
                yield provider
            finally:
                process.kill()


def _set_up(provider: Glewlwyd, users: Mapping[str, Mapping[str, Any]]) -> None:
    key = rsa.generate_private_key(65537, 2048)
    boolean = {"type": "boolean", "boolean-value-true": "True", "boolean-value-false": "False"}
    parameters = {
        "iss": provider.url,
        "oauth-as-iss-id": True,
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode(),
        "cert": key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode(),
        "jwks-show": True,
        "auth-type-code-enabled": True,
        "pkce-allowed": True,
        "allowed-scope": SCOPES,
        "email-claim": "mandatory",
        "claims": [
            {"name": "groups", "user-property": "groups", "mandatory": True},
            {"name": "email_verified", "user-property": "verified", "mandatory": True, **boolean},
        ],
    }
    with provider.session("admin") as admin:
        for scope in SCOPES[1:]:
            admin.post("/scope/", json={"name": scope, "display_name": scope, "password_required": True}).raise_for_status()
        plugin = admin.post("/mod/plugin/", json={"module": "oidc", "name": "oidc", "parameters": parameters})
        assert plugin.is_success, plugin.text
        for name, claims in users.items():
            user = {"username": name, "password": PASSWORD, "scope": [*SCOPES, "g_profile"], "verified": str(claims["email_verified"])}
            admin.post("/user/", json={**user, "email": claims["email"], "groups": claims["groups"]}).raise_for_status()
    provider.add_client(CLIENT_ID, CLIENT_SECRET)
