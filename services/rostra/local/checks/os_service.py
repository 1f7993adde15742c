"""OS service check: passing if systemd reports the service as active (systemctl(1), ``is-active``)."""

from typing import Final

from rostra.common.model.catalog import CheckDefinition
from rostra.common.net.http_exchange import Tail
from rostra.common.programs.command import Command
from rostra.local.checks.outcome import DEFAULT_TIMEOUT_S, Outcome, critical, passing

COMMAND: Final = ("systemctl", "is-active", "--")
OUTPUT_MAX: Final = 512


class OsServiceCheck:
    """Runs ``systemctl``. The definition cannot choose the program, so this check also works if scripts are disabled."""

    def __init__(self, definition: CheckDefinition) -> None:
        self._name = definition.os_service
        self._command = Command((*COMMAND, self._name))
        self._timeout_s = definition.timeout_s or DEFAULT_TIMEOUT_S

    async def run(self) -> Outcome:
        tail = Tail(OUTPUT_MAX)
        try:
            code = await self._command.run(tail, self._timeout_s)
        except TimeoutError:
            return critical(f'OS service "{self._name}": systemctl did not respond in time')
        except OSError:
            return critical(f'OS service "{self._name}": cannot run systemctl on this machine')
        state = tail.text.strip()
        if code == 0:
            return passing(f'OS service "{self._name}" is {state or "active"}')
        return critical(f'OS service "{self._name}" is not active: {state or f"systemctl exited with code {code}"}')
