"""The directory of the installed client libraries."""

import os
from pathlib import Path

LIBRARIES = Path(os.environ.get("ROSTRA_CLIENT_LIBRARIES") or Path.home() / ".cache" / "rostra-clients")
