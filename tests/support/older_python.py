"""The system's Python, if it is one that the last release supports and this version does not, such as Debian 12's."""

import subprocess
from pathlib import Path

SYSTEM = Path("/usr/bin/python3")
IS_OLDER = "import sys; sys.exit(not (3, 11) <= sys.version_info < (3, 15))"
OLDER_PYTHON = SYSTEM if SYSTEM.exists() and subprocess.run([SYSTEM, "-c", IS_OLDER], check=False).returncode == 0 else None
