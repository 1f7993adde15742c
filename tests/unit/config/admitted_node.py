"""The data directory of an admitted node."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from rostra.common.admission.directory import AdmissionDirectory, NodeCredentials

type Load = Callable[..., Any]
CREDENTIALS = NodeCredentials(
    node="n", datacenter="east", domain="example.", is_server=True, is_first=True, fingerprint=b"f" * 32, token="own-secret"
)


def admitted(data: Path, **changes: Any) -> str:
    directory = AdmissionDirectory(data)
    directory.path.mkdir(exist_ok=True)
    directory.write_credentials(replace(CREDENTIALS, **changes))
    return f"-data-dir={data}"
