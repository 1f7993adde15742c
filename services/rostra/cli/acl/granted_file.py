"""The file that ``rostra grant`` writes: a shell script with a token, an agent's address and the CA certificates."""

import hashlib
import shlex
from typing import Final, NamedTuple

CA_DIRECTORY: Final = ".config/rostra"
"""Where the generated script stores the CA certificate, relative to the user's home directory."""


class Endpoint(NamedTuple):
    """The settings with which a user connects to an agent."""

    url: str
    ca_certificates: str = ""
    """The CA certificates in PEM."""
    server_name: str = ""
    """The TLS server name to expect. Empty if the certificate is valid for the host in ``url``."""
    console: str = "not checked"
    """The URL of the web console, or the reason why there is none."""


def script(name: str, endpoint: Endpoint, secret: str, undo: str) -> str:
    """Returns the content of NAME.env, a script for any POSIX shell.

    Clients read CA certificates only from a file, so the script writes one. It unsets the variables that would override its own.
    """
    lines = [
        f"# Access to a rostra cluster for {name}. This file is a secret. Load it with: . FILE",
        f"# Console: {endpoint.console}",
        f"# To undo: {undo}",
        "unset CONSUL_HTTP_TOKEN_FILE CONSUL_HTTP_SSL CONSUL_HTTP_SSL_VERIFY CONSUL_CACERT CONSUL_CAPATH CONSUL_TLS_SERVER_NAME",
        f"export CONSUL_HTTP_ADDR={shlex.quote(endpoint.url)}",
        f"export CONSUL_HTTP_TOKEN={shlex.quote(secret)}",
    ]
    if endpoint.server_name:
        lines.append(f"export CONSUL_TLS_SERVER_NAME={shlex.quote(endpoint.server_name)}")
    if endpoint.ca_certificates:
        lines += [
            f'export CONSUL_CACERT="$HOME/{CA_DIRECTORY}/'
            f'authority-{hashlib.sha256(endpoint.ca_certificates.encode()).hexdigest()[:16]}.pem"',
            f'mkdir -p "$HOME/{CA_DIRECTORY}" && cat > "$CONSUL_CACERT.$$" <<\'END\' && mv -f "$CONSUL_CACERT.$$" "$CONSUL_CACERT"',
            f"{endpoint.ca_certificates}END",
        ]
    return "".join(f"{line}\n" for line in lines)
