"""Creates and inspects the secrets of a cluster."""

import base64
import json
import re
from contextlib import suppress
from pathlib import Path
from typing import Any

from cryptography import x509

from tests.process.harness.defaults import SOON_S
from tests.process.harness.machines import Machine, Site
from tests.support.waiting import eventually

SECRETS = "/v1/operator/secrets"


def init(site: Site, name: str, *flags: str) -> Path:
    done = site.program.run(site.directory, "init", *flags, str(site.directory / name))
    assert done.returncode == 0, done.stderr
    return site.directory / name


def token_in(secrets: Path) -> str:
    return str(re.findall("TOKEN=(.*)", (secrets / "admin.env").read_text())[0])


def progress(machine: Machine) -> dict[str, Any]:
    return dict(eventually(lambda: machine.api.get(SECRETS).raise_for_status().json(), SOON_S))


def is_over(machine: Machine) -> bool:
    found = progress(machine)
    return all(found[each]["Step"] == found[each]["Steps"] and not found[each]["Waiting"] for each in ("GossipKey", "Authority"))


def keys_of(machine: Machine, pool: str = "lan") -> list[str]:
    return list(json.loads((machine.data / "gossip" / f"{pool}.keyring").read_text()))


def trusted_by(machine: Machine) -> list[x509.Certificate]:
    return x509.load_pem_x509_certificates((machine.data / "admission" / "authority.pem").read_bytes())


def follows(machine: Machine, server: Machine) -> bool:
    """Whether it has only the secrets of the server, and a certificate of its authority."""
    (authority,) = trusted_by(server)
    return (keys_of(machine), trusted_by(machine), machine.certificate.issuer) == (keys_of(server), [authority], authority.subject)


def secrets_in(directory: Path) -> dict[str, tuple[bytes, ...]]:
    """The forms in which a disk can have each secret of ``cluster.json``."""
    file = json.loads((directory / "cluster.json").read_text())
    gossip_key, key_line = file["Heritage"]["GossipKeys"][0], file["Heritage"]["AuthorityKey"].splitlines()[2]
    tokens = {name: (secret.encode(),) for name, secret in file["Tokens"].items()}
    return {"gossip key": (gossip_key.encode(), base64.b64decode(gossip_key)), "key of the CA": (key_line.encode(),), **tokens}


def found_on(disk: Path, secrets: dict[str, tuple[bytes, ...]]) -> set[str]:
    found = set()
    for file in disk.rglob("*"):
        with suppress(OSError):  # a directory, a socket, or a file that was replaced meanwhile
            data = file.read_bytes()
            found |= {name for name, forms in secrets.items() if any(form in data for form in forms)}
    return found
