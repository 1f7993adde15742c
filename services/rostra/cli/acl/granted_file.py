"""The file that ``rostra grant`` writes: a shell script with a token, the addresses to use and the CA certificates."""

import hashlib
import shlex
from typing import Final, NamedTuple

from rostra.cli.failover import ADDRESSES, CA_FILE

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
    servers: tuple[str, ...] = ()
    """The URLs of all servers, which commands try if ``url`` is down."""


def script(name: str, endpoint: Endpoint, secret: str, undo: str) -> str:
    """Returns the content of NAME.env, a script for any POSIX shell.

    It unsets the variables that would override its own. Its last command must be a builtin: in a subshell, bash 5.2.15 replaces itself
    with the last external command of a sourced file, and skips the commands that follow.
    """
    lines = [
        f"# Access to a rostra cluster for {name}. This file is a secret. Load it with: . FILE",
        f"# Console: {endpoint.console}",
        f"# To undo: {undo}",
        "unset CONSUL_HTTP_TOKEN_FILE CONSUL_HTTP_SSL CONSUL_HTTP_SSL_VERIFY CONSUL_CACERT CONSUL_CAPATH CONSUL_TLS_SERVER_NAME",
        f"unset {ADDRESSES} {CA_FILE}",
        *(_ca_lines(endpoint) if endpoint.ca_certificates else ()),
        f"export CONSUL_HTTP_ADDR={shlex.quote(endpoint.url)}",
        f"export CONSUL_HTTP_TOKEN={shlex.quote(secret)}",
    ]
    if len(addresses := dict.fromkeys((endpoint.url, *endpoint.servers))) > 1:
        lines.append(f"export {ADDRESSES}={shlex.quote(','.join(addresses))}")
    if endpoint.server_name:
        lines.append(f"export CONSUL_TLS_SERVER_NAME={shlex.quote(endpoint.server_name)}")
    return "".join(f"{line}\n" for line in lines)


def _ca_lines(endpoint: Endpoint) -> list[str]:
    """Returns the lines that write the CA certificates to a file, because clients read them only from one.

    A child shell writes it, because concurrent subshells share their ``$$``. An application that calls its local agent needs no CA, and
    may run as another user or have no writable home directory. It gets no ``CONSUL_CACERT``, because Go's client fails if it cannot read
    that file, even without TLS.
    """
    digest = hashlib.sha256(endpoint.ca_certificates.encode()).hexdigest()[:16]
    write = 'mkdir -p "${1%/*}" && cat > "$1.$$" && mv -f "$1.$$" "$1"'
    variable, quietly = ("CONSUL_CACERT", "") if endpoint.url.startswith("https:") else (CA_FILE, " 2>/dev/null")
    return [
        f'export {variable}="${{HOME-}}/{CA_DIRECTORY}/authority-{digest}.pem"',
        f"/bin/sh -c '{write}' sh \"${variable}\"{quietly} <<'END' || [ -r \"${variable}\" ] || unset {variable}",
        f"{endpoint.ca_certificates}END",
    ]
